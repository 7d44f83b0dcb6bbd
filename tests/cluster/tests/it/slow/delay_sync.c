/* Preloaded into a daemon. Delays each fsync and fdatasync by the milliseconds in the file $SYNC_DELAY_FILE. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static long wanted(void) {
  char text[16] = {0};
  const char *path = getenv("SYNC_DELAY_FILE");
  int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
  if (fd < 0) return 0;
  long millis = read(fd, text, sizeof text - 1) > 0 ? atol(text) : 0;
  close(fd);
  return millis;
}

/* The file is read again each second, so that a test can end a long delay. */
static void delay(void) {
  for (long slept = 0, millis; (millis = wanted() - slept) > 0; slept += millis) {
    if (millis > 1000) millis = 1000;
    struct timespec left = {millis / 1000, millis % 1000 * 1000000};
    while (nanosleep(&left, &left) != 0) {}
  }
}

int fsync(int fd) {
  delay();
  return (int)syscall(SYS_fsync, fd);
}

int fdatasync(int fd) {
  delay();
  return (int)syscall(SYS_fdatasync, fd);
}
