/* slow_disk SYNC_MS PROGRAM [ARGUMENT]...
 *
 * Runs a program as if its disk had the latency of a network volume. The waits of different threads overlap, and the
 * bandwidth has no limit: volume.c enforces the budget of such a volume. If the variable SLOW_WHILE names a file, the syncs
 * are slow only while that file exists.
 *
 * A seccomp filter suspends each write and sync until a child process lets the call continue. Unlike LD_PRELOAD, that also
 * works for the static program that we ship. It needs Linux 5.8. */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { DIRECT_WRITE_US = 1000, SECOND_US = 1000000, MAX_CALLS = 4096 };

struct call {
    __u64 id;
    long due_us;
};

static struct call suspended[MAX_CALLS];
static int count;

static long now_us(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * SECOND_US + now.tv_nsec / 1000;
}

/* Returns the descriptor that reports the suspended calls. */
static int install_filter(void) {
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_pwrite64, 4, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 3, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_syncfs, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog filter = {.len = sizeof rules / sizeof *rules, .filter = rules};

    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    int listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter);
    if (listener < 0) {
        err(1, "cannot install the seccomp filter");
    }
    return listener;
}

static int is_direct(int thread, int file) {
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/fdinfo/%d", thread, file);
    FILE *info = fopen(path, "r");
    if (!info) {
        return 0;
    }

    unsigned flags;
    int found = fscanf(info, "pos: %*d flags: %o", &flags);
    fclose(info);
    return found == 1 && (flags & O_DIRECT);
}

static void suspend_next(int listener, long sync_us) {
    struct seccomp_notif call = {0};
    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) < 0) {
        return; /* A signal has interrupted the call. */
    }
    if (count == MAX_CALLS) {
        errx(1, "more than %d calls wait for the disk", MAX_CALLS);
    }

    const char *marker = getenv("SLOW_WHILE");
    long due_us = now_us();
    if (call.data.nr != SYS_pwrite64) {
        due_us += !marker || access(marker, F_OK) == 0 ? sync_us : 0;
    } else if (is_direct(call.pid, call.data.args[0])) {
        due_us += DIRECT_WRITE_US;
    }
    suspended[count++] = (struct call){call.id, due_us};
}

/* Returns the time until the next call is due, but at most half a second. */
static long resume_due(int listener) {
    long wait_us = SECOND_US / 2;

    for (int at = count - 1; at >= 0; at--) {
        long left_us = suspended[at].due_us - now_us();
        if (left_us <= 0) {
            struct seccomp_notif_resp response = {.id = suspended[at].id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
            ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
            suspended[at] = suspended[--count];
        } else if (left_us < wait_us) {
            wait_us = left_us;
        }
    }
    return wait_us;
}

int main(int argc, char **argv) {
    if (argc < 3) {
        errx(2, "usage: slow_disk SYNC_MS PROGRAM [ARGUMENT]...");
    }
    long sync_us = 1000 * atol(argv[1]);
    int listener = install_filter();

    /* The program keeps this process id, by which the benchmarks measure its CPU and memory. */
    pid_t program = getpid();
    pid_t child = fork();
    if (child < 0) {
        err(1, "cannot fork");
    }
    if (child > 0) {
        execvp(argv[2], argv + 2);
        err(1, "cannot run %s", argv[2]);
    }

    /* SIGTERM goes to the whole process group, and the program still syncs while it stops. */
    signal(SIGTERM, SIG_IGN);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    while (getppid() == program) {
        struct timespec wait = {.tv_nsec = 1000 * resume_due(listener)};
        struct pollfd ready = {.fd = listener, .events = POLLIN};
        if (ppoll(&ready, 1, &wait, NULL) > 0) {
            suspend_next(listener, sync_us);
        }
    }
}
