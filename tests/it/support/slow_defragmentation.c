// usage: slow_defragmentation PID DIRECTORY
//
// Holds the lock of the next db.tmp.* that this etcd creates, until standard input is closed.
// Prints "ready" when it watches the directory, and "locked" when it has the lock.
#define _GNU_SOURCE
#include <dirent.h>
#include <err.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/inotify.h>
#include <unistd.h>

#define MAX_THREADS 256

static int triggers[MAX_THREADS];
static int trigger_count;

// Makes the kernel stop etcd when a file is created. Each thread gets its own signal, so the thread that
// creates the file stops before it runs another instruction.
static void add_triggers(pid_t pid) {
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/task", pid);
    DIR *threads = opendir(path);
    if (!threads) return;
    for (struct dirent *thread; trigger_count < MAX_THREADS && (thread = readdir(threads));) {
        struct f_owner_ex owner = {F_OWNER_TID, atoi(thread->d_name)};
        if (owner.pid == 0) continue;
        int trigger = open(".", O_RDONLY);
        triggers[trigger_count++] = trigger;
        // The thread may have exited.
        if (fcntl(trigger, F_SETOWN_EX, &owner)) continue;
        if (fcntl(trigger, F_SETSIG, SIGSTOP) || fcntl(trigger, F_NOTIFY, DN_CREATE)) err(1, "F_NOTIFY");
    }
    closedir(threads);
}

static void remove_triggers(void) {
    while (trigger_count > 0) close(triggers[--trigger_count]);
}

// Returns -1 if only other files were created.
static int open_temporary_db(int watch) {
    _Alignas(struct inotify_event) char events[4096];
    ssize_t size = read(watch, events, sizeof events);
    for (ssize_t at = 0; at < size;) {
        struct inotify_event *event = (struct inotify_event *)(events + at);
        if (event->len > 0 && strncmp(event->name, "db.tmp", 6) == 0) return open(event->name, O_RDONLY);
        at += sizeof *event + event->len;
    }
    return -1;
}

int main(int argc, char **argv) {
    if (argc != 3) errx(2, "usage: slow_defragmentation PID DIRECTORY");
    pid_t pid = atoi(argv[1]);
    int watch = inotify_init1(IN_NONBLOCK);
    // A rename also counts for DN_CREATE.
    if (chdir(argv[2]) || inotify_add_watch(watch, ".", IN_CREATE | IN_MOVED_TO) < 0) err(1, "%s", argv[2]);
    add_triggers(pid);
    dprintf(STDOUT_FILENO, "ready\n");

    struct pollfd inputs[] = {{STDIN_FILENO, POLLIN, 0}, {watch, POLLIN, 0}};
    int db;
    for (;;) {
        poll(inputs, 2, -1);
        db = open_temporary_db(watch);
        if (db >= 0) flock(db, LOCK_EX | LOCK_NB);
        remove_triggers();
        kill(pid, SIGCONT);
        if (inputs[0].revents) return 0;
        if (db >= 0) break;
        add_triggers(pid);
    }
    // A new thread has no trigger, and can be faster. etcd unlocks the file once more, after its copy.
    while (flock(db, LOCK_EX | LOCK_NB)) {
        if (poll(inputs, 1, 1) > 0) return 0;
    }
    dprintf(STDOUT_FILENO, "locked\n");
    poll(inputs, 1, -1);
    return 0;
}
