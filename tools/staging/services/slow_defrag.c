/* While /run/slow-defrag exists, each defragmentation takes 20 s longer. src/lab/slow_defrag.rs explains the lock.
   A script that polls would miss the temporary file of a small db. */
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <string.h>
#include <sys/file.h>
#include <sys/inotify.h>
#include <unistd.h>

static const char directory[] = "/var/lib/etcd/member/snap";

static int is_slow(void) { return access("/run/slow-defrag", F_OK) == 0; }

static void hold_lock(const char *name) {
  int file = open(name, O_RDONLY);
  if (file < 0) return;
  flock(file, LOCK_EX);
  for (int seconds = 0; seconds < 20 && is_slow(); seconds++) sleep(1);
  close(file);
}

int main(void) {
  _Alignas(struct inotify_event) char buffer[sizeof(struct inotify_event) + NAME_MAX + 1];
  struct pollfd events = {.fd = inotify_init(), .events = POLLIN};
  if (events.fd < 0) return 1;
  for (;;) {
    /* A restore replaces the directory. */
    inotify_add_watch(events.fd, directory, IN_CREATE);
    if (poll(&events, 1, 1000) < 1) continue;
    ssize_t size = read(events.fd, buffer, sizeof buffer);
    if (!is_slow() || chdir(directory)) continue;
    for (ssize_t at = 0; at < size;) {
      struct inotify_event *event = (void *)(buffer + at);
      if (event->len && strncmp(event->name, "db.tmp", 6) == 0) hold_lock(event->name);
      at += sizeof *event + event->len;
    }
    if (chdir("/")) return 1;
  }
}
