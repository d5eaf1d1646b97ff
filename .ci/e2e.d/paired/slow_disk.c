/* For LD_PRELOAD: gives a local disk the latency of a network volume. It limits no bandwidth, and the waits of different
 * threads overlap. It sees only the calls that go through libc, so volume.c enforces the budget of such a volume.
 * The variable SLOW_DISK_SYNC_MS sets the delay of each sync. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

enum { DIRECT_WRITE_US = 1000 };

static long sync_us;

static __typeof__(&pwrite64) real_pwrite64;
static __typeof__(&fsync) real_fsync, real_fdatasync;

__attribute__((constructor)) static void find_libc(void) {
    real_pwrite64 = dlsym(RTLD_NEXT, "pwrite64");
    real_fsync = dlsym(RTLD_NEXT, "fsync");
    real_fdatasync = dlsym(RTLD_NEXT, "fdatasync");
}

__attribute__((constructor)) static void read_delay(void) {
    const char *milliseconds = getenv("SLOW_DISK_SYNC_MS");
    if (milliseconds) {
        sync_us = 1000 * atol(milliseconds);
    }
}

static void round_trip(long microseconds) {
    struct timespec rest = {.tv_sec = microseconds / 1000000, .tv_nsec = microseconds % 1000000 * 1000};
    while (clock_nanosleep(CLOCK_MONOTONIC, 0, &rest, &rest) == EINTR) {
    }
}

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t offset) {
    if (fcntl(file, F_GETFL) & O_DIRECT) {
        round_trip(DIRECT_WRITE_US);
    }
    return real_pwrite64(file, bytes, count, offset);
}

int fsync(int file) {
    round_trip(sync_us);
    return real_fsync(file);
}

int fdatasync(int file) {
    round_trip(sync_us);
    return real_fdatasync(file);
}
