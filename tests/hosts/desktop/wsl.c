/* A stand-in for wsl.exe under wine. It accepts exactly the command lines of `shoal machine`, and prints UTF-16 and German.
 *
 * WSL_STAND_IN_DIAL   the command line that replaces `shoal system dial-stdio`
 * WSL_STAND_IN_STATE  a folder for the log `calls` and the flag files `registered`, `running`, `released` and `foreign` */
#include <fcntl.h>
#include <io.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <windows.h>

#define ROOT " --distribution shoal --user root --cd / --exec"
#define GUEST ROOT " /usr/local/sbin/shoal-machine"

static char line[8192];

static int is(const char *text) { return !strcmp(line, text); }
static int starts(const char *text) { return !strncmp(line, text, strlen(text)); }
static int has(const char *file) { return !_access(file, 0); }
static int set(const char *file) { return fclose(fopen(file, "a")); }

static int print(const wchar_t *text, int code) {
  fwrite(text, 2, wcslen(text), stdout);
  return code;
}

static int dial(void) {
  STARTUPINFOA startup = {.cb = sizeof startup, .dwFlags = STARTF_USESTDHANDLES, .hStdInput = GetStdHandle(STD_INPUT_HANDLE),
                          .hStdOutput = GetStdHandle(STD_OUTPUT_HANDLE), .hStdError = GetStdHandle(STD_ERROR_HANDLE)};
  PROCESS_INFORMATION child;
  if (!CreateProcessA(NULL, getenv("WSL_STAND_IN_DIAL"), NULL, NULL, TRUE, 0, NULL, NULL, &startup, &child)) return -1;
  return WaitForSingleObject(child.hProcess, INFINITE);
}

int main(int count, char **words) {
  _setmode(0, _O_BINARY);
  _setmode(1, _O_BINARY);
  for (int i = 1; i < count; i++) snprintf(line + strlen(line), sizeof line - strlen(line), " %s", words[i]);
  if (is(ROOT " shoal system dial-stdio")) return dial();
  const char *state = getenv("WSL_STAND_IN_STATE");
  if (state && !SetCurrentDirectoryA(state)) return -1;
  if (is(GUEST " hold")) {
    while (!has("released") && PeekNamedPipe(GetStdHandle(STD_INPUT_HANDLE), NULL, 0, NULL, NULL, NULL)) Sleep(200);
    return 0;
  }
  FILE *calls = state ? fopen("calls", "ab") : NULL;
  if (!calls) return -1;
  fprintf(calls, "%s\n", line + 1);
  fclose(calls);

  if (is(" --list --all --quiet")) return print(has("registered") ? L"Ubuntu\r\nshoal\r\n" : L"Ubuntu\r\n", 0);
  if (is(" --list --running --quiet")) return print(has("running") ? L"shoal\r\n" : L"", 0);
  if (starts(" --install --from-file ") && strstr(line, " --name shoal --version 2 --no-launch") && has(words[3]))
    return has("registered") ? print(L"Der Name ist vergeben.\r\n", -1) : set("registered");
  if (!has("registered")) return print(L"Unbekannte Distribution.\r\n", -1);
  if (is(" --terminate shoal") || is(" --unregister shoal")) {
    if (is(" --unregister shoal")) remove("registered");
    remove("running");
    return set("released");
  }
  if (!has("running")) remove("released");
  set("running");
  if (is(ROOT " test -x /usr/local/sbin/shoal-machine")) return has("foreign");
  if (is(GUEST " installed")) return puts("shoal-machine amd64 0.4.0") < 0;
  if (is(GUEST " volumes")) return puts("shop_data") < 0;
  if (is(GUEST " start")) return 0;
  if (is(GUEST " stop")) return set("released");
  if (starts(GUEST " install ")) return getchar() == EOF;
  if (is(" --distribution shoal --exec false")) return 1;
  return print(L"Ung\u00fcltiges Argument.\r\n", -1);
}
