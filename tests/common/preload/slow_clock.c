/* Preloaded into etcdtop: the clock of its timeouts and latencies runs at a tenth of the speed. The time of day does not change. */
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define SECOND 1000000000LL

static long long start;

static long long real_time(void) {
  struct timespec now;
  syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
  return now.tv_sec * SECOND + now.tv_nsec;
}

__attribute__((constructor)) static void set_start(void) { start = real_time(); }

int clock_gettime(clockid_t clock, struct timespec *now) {
  if (clock != CLOCK_MONOTONIC)
    return syscall(SYS_clock_gettime, clock, now);
  long long slow = start + (real_time() - start) / 10;
  now->tv_sec = slow / SECOND;
  now->tv_nsec = slow % SECOND;
  return 0;
}
