// usage: slow_defrag DIRECTORY
//
// Keeps etcd from opening its next db.tmp.* in this directory, until standard input is closed. Needs root.
// Prints "ready" when it watches the directory, and "stalled" when etcd waits.
// Staging, the tests and the benchmarks use it.
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/fanotify.h>
#include <sys/file.h>
#include <unistd.h>

static int is_temporary_db(int file) {
    char link[64];
    char path[PATH_MAX] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    return readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/db.tmp");
}

int main(int argc, char **argv) {
    if (argc != 2) errx(2, "usage: slow_defrag DIRECTORY");
    int watch = fanotify_init(FAN_CLASS_CONTENT, O_RDONLY);
    if (watch < 0) err(1, "fanotify, which needs root");
    if (fanotify_mark(watch, FAN_MARK_ADD, FAN_OPEN_PERM | FAN_EVENT_ON_CHILD, AT_FDCWD, argv[1])) err(1, "%s", argv[1]);
    dprintf(STDOUT_FILENO, "ready\n");

    struct pollfd inputs[] = {{STDIN_FILENO, POLLIN, 0}, {watch, POLLIN, 0}};
    struct fanotify_event_metadata event;
    for (;;) {
        poll(inputs, 2, -1);
        if (inputs[0].revents || read(watch, &event, sizeof event) < 0) return 0;
        if (is_temporary_db(event.fd)) break;
        struct fanotify_response allow = {event.fd, FAN_ALLOW};
        if (write(watch, &allow, sizeof allow) < 0) warn("fanotify");
        close(event.fd);
    }
    // The kernel holds etcd in open() until the watch is closed. Then bbolt waits for this lock.
    flock(event.fd, LOCK_EX);
    close(watch);
    dprintf(STDOUT_FILENO, "stalled\n");
    poll(inputs, 1, -1);
    return 0;
}
