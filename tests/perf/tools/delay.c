// delay TAP TAP MILLISECONDS: copies frames between two tap devices, each after that delay. Some kernels lack netem.
// It works below TCP, so handshakes, windows and slow start behave as on a long link.
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

// Enough for both directions at 100 Mbit/s and 100 ms. While the queue is full, the devices drop frames.
#define FRAMES 4096
static struct { long due; int to, length; char data[1600]; } queue[FRAMES];

static long now_ns(void) {
  struct timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return t.tv_sec * 1000000000L + t.tv_nsec;
}

static int open_tap(const char *name) {
  struct ifreq request = {.ifr_flags = IFF_TAP | IFF_NO_PI};
  strncpy(request.ifr_name, name, IFNAMSIZ - 1);
  int tap = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
  if (tap < 0 || ioctl(tap, TUNSETIFF, &request)) { perror(name); exit(1); }
  return tap;
}

int main(int count, char **arguments) {
  if (count != 4) { fputs("usage: delay TAP TAP MILLISECONDS\n", stderr); return 2; }
  struct pollfd taps[2] = {{open_tap(arguments[1]), POLLIN}, {open_tap(arguments[2]), POLLIN}};
  long delay = atof(arguments[3]) * 1e6, head = 0, tail = 0;
  // The caller continues once the devices exist.
  if (daemon(0, 0)) { perror("daemon"); return 1; }
  for (;;) {
    for (; head < tail && queue[head % FRAMES].due <= now_ns(); head++)
      write(queue[head % FRAMES].to, queue[head % FRAMES].data, queue[head % FRAMES].length);
    // In a bulk transfer, waking for each frame would take a tenth of a CPU.
    if (tail - head > 24) usleep(2000);
    long left = queue[head % FRAMES].due - now_ns();
    struct timespec timeout = {left > 0 ? left / 1000000000 : 0, left > 0 ? left % 1000000000 : 0};
    ppoll(taps, tail - head < FRAMES ? 2 : 0, head < tail ? &timeout : NULL, NULL);
    for (int side = 0; side < 2; side++)
      for (; taps[side].revents && tail - head < FRAMES; tail++) {
        typeof(*queue) *frame = &queue[tail % FRAMES];
        frame->length = read(taps[side].fd, frame->data, sizeof frame->data);
        if (frame->length <= 0) break;
        frame->due = now_ns() + delay;
        frame->to = taps[!side].fd;
      }
  }
}
