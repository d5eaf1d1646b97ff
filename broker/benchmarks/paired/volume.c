/* A FUSE server for one file, which a loop device uses as its disk. It passes each read and write on to an image, and
 * delays the response until a budget of requests and a budget of bytes allow it, as a cloud volume does.
 *
 * Usage: volume IMAGE REQUESTS_PER_SECOND BYTES_PER_SECOND THREADS FUSE_DESCRIPTOR. It ends when the file is unmounted. */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { PAGE = 4096, MAX_BYTES = 1 << 20, MAX_IN_FLIGHT = 256 };

static const int64_t SECOND_NS = 1000000000;
/* An idle volume saves up the budget of this time. So a single request is not delayed, and neither does a thread that
 * wakes late waste the budget. */
static const int64_t BURST_NS = 10000000;

struct budget {
    int64_t per_second;
    /* The time until which earlier requests have used the budget. */
    int64_t spent_until_ns;
};

static struct budget requests;
static struct budget bytes;
static pthread_mutex_t budgets_lock = PTHREAD_MUTEX_INITIALIZER;
static int image;
static int fuse;

/* Returns the time at which the budget has paid for `amount`. */
static int64_t spend(struct budget *budget, int64_t amount, int64_t now_ns) {
    if (budget->spent_until_ns < now_ns - BURST_NS) {
        budget->spent_until_ns = now_ns - BURST_NS;
    }
    budget->spent_until_ns += amount * SECOND_NS / budget->per_second;
    return budget->spent_until_ns;
}

/* Returns the time at which a request of this size may complete. */
static struct timespec admit(uint32_t size) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    int64_t now_ns = now.tv_sec * SECOND_NS + now.tv_nsec;

    pthread_mutex_lock(&budgets_lock);
    int64_t by_requests = spend(&requests, 1, now_ns);
    int64_t by_bytes = spend(&bytes, size, now_ns);
    pthread_mutex_unlock(&budgets_lock);

    int64_t due_ns = by_requests > by_bytes ? by_requests : by_bytes;
    return (struct timespec){.tv_sec = due_ns / SECOND_NS, .tv_nsec = due_ns % SECOND_NS};
}

static void wait_until(struct timespec due) {
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &due, NULL) == EINTR) {
    }
}

static void respond(uint64_t unique, int error, void *body, size_t size) {
    struct fuse_out_header header = {.len = sizeof header + size, .error = -error, .unique = unique};
    struct iovec pieces[] = {{&header, sizeof header}, {body, size}};

    /* ENOENT means that the kernel no longer waits for this response. */
    if (writev(fuse, pieces, 2) < 0 && errno != ENOENT) {
        err(1, "cannot respond to the kernel");
    }
}

static void serve_init(uint64_t unique) {
    struct fuse_init_out out = {
        .major = FUSE_KERNEL_VERSION,
        .minor = FUSE_KERNEL_MINOR_VERSION,
        .flags = FUSE_ASYNC_DIO | FUSE_BIG_WRITES | FUSE_MAX_PAGES,
        .max_background = MAX_IN_FLIGHT,
        .congestion_threshold = MAX_IN_FLIGHT,
        .max_write = MAX_BYTES,
        .max_pages = MAX_BYTES / PAGE,
    };
    respond(unique, 0, &out, sizeof out);
}

static void serve_attributes(uint64_t unique) {
    struct stat found;
    if (fstat(image, &found) < 0) {
        err(1, "cannot read the size of the image");
    }

    struct fuse_attr_out out = {
        .attr_valid = 24 * 3600,
        .attr = {.ino = FUSE_ROOT_ID, .size = found.st_size, .mode = S_IFREG | 0600, .nlink = 1},
    };
    respond(unique, 0, &out, sizeof out);
}

static void serve_read(uint64_t unique, const struct fuse_read_in *in, char *data) {
    struct timespec due = admit(in->size);
    if (pread(image, data, in->size, in->offset) != in->size) {
        err(1, "cannot read the image");
    }

    wait_until(due);
    respond(unique, 0, data, in->size);
}

static void serve_write(uint64_t unique, const struct fuse_write_in *in, const char *data) {
    struct timespec due = admit(in->size);
    if (pwrite(image, data, in->size, in->offset) != in->size) {
        err(1, "cannot write the image");
    }

    wait_until(due);
    struct fuse_write_out out = {.size = in->size};
    respond(unique, 0, &out, sizeof out);
}

static void serve(const struct fuse_in_header *header, char *data) {
    const void *body = header + 1;
    struct fuse_open_out opened = {.open_flags = FOPEN_DIRECT_IO};

    switch (header->opcode) {
    case FUSE_INIT:
        serve_init(header->unique);
        break;
    case FUSE_GETATTR:
        serve_attributes(header->unique);
        break;
    case FUSE_OPEN:
        respond(header->unique, 0, &opened, sizeof opened);
        break;
    case FUSE_READ:
        serve_read(header->unique, body, data);
        break;
    case FUSE_WRITE:
        serve_write(header->unique, body, data);
        break;
    case FUSE_FORGET:
    case FUSE_BATCH_FORGET:
    case FUSE_INTERRUPT:
        break;
    default:
        respond(header->unique, ENOSYS, NULL, 0);
    }
}

_Noreturn static void *serve_requests(void *unused) {
    (void)unused;
    char *buffer = aligned_alloc(PAGE, PAGE + MAX_BYTES);
    if (!buffer) {
        err(1, "cannot allocate a buffer");
    }

    /* Direct I/O needs aligned memory, so the headers of a write end where the second page begins. */
    size_t headers = sizeof(struct fuse_in_header) + sizeof(struct fuse_write_in);
    char *data = buffer + PAGE;
    void *request = data - headers;

    for (;;) {
        if (read(fuse, request, headers + MAX_BYTES) > 0) {
            serve(request, data);
        } else if (errno == ENODEV) {
            _exit(0);
        } else if (errno != EINTR && errno != ENOENT) {
            err(1, "cannot read a request");
        }
    }
}

int main(int count, char **words) {
    if (count != 6) {
        errx(2, "usage: volume IMAGE REQUESTS_PER_SECOND BYTES_PER_SECOND THREADS FUSE_DESCRIPTOR");
    }
    requests.per_second = atoll(words[2]);
    bytes.per_second = atoll(words[3]);
    int threads = atoi(words[4]);
    fuse = atoi(words[5]);

    image = open(words[1], O_RDWR | O_DIRECT);
    if (image < 0) {
        err(1, "cannot open %s", words[1]);
    }

    for (int started = 1; started < threads; started++) {
        pthread_t thread;
        if (pthread_create(&thread, NULL, serve_requests, NULL) != 0) {
            errx(1, "cannot start a thread");
        }
    }
    serve_requests(NULL);
}
