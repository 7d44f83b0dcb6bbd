/* Preloaded into shoald (x86-64): reports which of its functions run.
 *
 * TRACE_FUNCTIONS names a file of their addresses, as sorted 32-bit numbers. Each gets a breakpoint, whose first hit appends the
 * address to TRACE_HITS. SIGRTMAX sets all breakpoints again, and then appends a zero. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <link.h>
#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

enum { BREAKPOINT = 0xcc };

static uint8_t *program, *original;
static const uint32_t *functions;
static size_t count;
static int hits;

static void report(uint32_t address) {
    int saved = errno;
    if (write(hits, &address, sizeof address) < 0) abort();
    errno = saved;
}

static void set_breakpoints(int number) {
    for (size_t i = 0; i < count; i++) program[functions[i]] = BREAKPOINT;
    if (number) report(0);
}

static void on_breakpoint(int number, siginfo_t *info, void *context) {
    greg_t *next = &((ucontext_t *)context)->uc_mcontext.gregs[REG_RIP];
    uint32_t address = (uint8_t *)--*next - program;
    program[address] = original[address];
    report(address);
}

__attribute__((constructor)) static void start(void) {
    unsetenv("LD_PRELOAD");
    int list = open(getenv("TRACE_FUNCTIONS"), O_RDONLY | O_CLOEXEC);
    hits = open(getenv("TRACE_HITS"), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (list < 0 || hits < 0) abort();
    size_t size = lseek(list, 0, SEEK_END);
    functions = mmap(NULL, size, PROT_READ, MAP_PRIVATE, list, 0);
    if (functions == MAP_FAILED) abort();
    count = size / sizeof *functions;
    program = (uint8_t *)_r_debug.r_map->l_addr;

    /* The daemon does not unmap writable code, so the breakpoints stay. */
    size_t first = functions[0] & -getpagesize(), end = functions[count - 1] + 1;
    original = malloc(end);
    if (!original || mprotect(program + first, end - first, PROT_READ | PROT_WRITE | PROT_EXEC)) abort();
    for (size_t i = 0; i < count; i++) original[functions[i]] = program[functions[i]];

    /* A trap while SIGTRAP is blocked is fatal, so none of the daemon's handlers may run inside this one. */
    struct sigaction trap = {.sa_sigaction = on_breakpoint, .sa_flags = SA_SIGINFO};
    sigfillset(&trap.sa_mask);
    sigaction(SIGTRAP, &trap, NULL);
    signal(SIGRTMAX, set_breakpoints);
    set_breakpoints(0);
}
