/* Preloaded into a daemon. Holds the creation and the removal of restic's directories until a test deletes the file that
   announces the call: $HOLD_DIRECTORY/create or $HOLD_DIRECTORY/remove. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static void hold(const char *path, const char *call) {
  const char *name = strrchr(path, '/');
  char file[4096];
  if (!name || strncmp(name, "/restic-", strlen("/restic-")) != 0) return;
  snprintf(file, sizeof file, "%s/%s", getenv("HOLD_DIRECTORY"), call);
  close(open(file, O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
  while (access(file, F_OK) == 0) usleep(10000);
}

int mkdir(const char *path, mode_t mode) {
  hold(path, "create");
  return (int)syscall(SYS_mkdirat, AT_FDCWD, path, mode);
}

int unlinkat(int directory, const char *path, int flags) {
  hold(path, "remove");
  return (int)syscall(SYS_unlinkat, directory, path, flags);
}
