/* Preloaded into a node's process (LD_PRELOAD) to delay syncs and shift the wall clock. Tests control it through
   files in the directory TROUPE_TEST_KNOBS. Each file holds two 64-bit integers: the requested value, and how often
   it was applied. Files are mapped once and read at each call.

   sync_ms    delay each sync by this many milliseconds; while it is negative, no sync returns
   clock_ms   set the wall clock ahead by this many milliseconds; the monotonic clocks do not change */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

struct knob {
    int64_t value;
    int64_t count;
};

static struct knob *sync_ms, *clock_ms;

static struct knob *map(const char *name)
{
    const char *dir = getenv("TROUPE_TEST_KNOBS");
    char path[4096];
    void *at;
    int fd;
    if (!dir || snprintf(path, sizeof path, "%s/%s", dir, name) >= (int)sizeof path)
        return NULL;
    fd = open(path, O_RDWR | O_CLOEXEC);
    if (fd < 0)
        return NULL;
    at = mmap(NULL, sizeof(struct knob), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    close(fd);
    return at == MAP_FAILED ? NULL : at;
}

__attribute__((constructor)) static void begin(void)
{
    sync_ms = map("sync_ms");
    clock_ms = map("clock_ms");
}

/* Returns the requested value, and counts it if it is not 0. */
static int64_t asked(struct knob *knob)
{
    int64_t value = knob ? __atomic_load_n(&knob->value, __ATOMIC_RELAXED) : 0;
    if (value)
        __atomic_fetch_add(&knob->count, 1, __ATOMIC_RELAXED);
    return value;
}

static void delay_sync(void)
{
    int64_t millis = asked(sync_ms);
    if (millis > 0)
        usleep((useconds_t)millis * 1000);
    while (millis < 0 && __atomic_load_n(&sync_ms->value, __ATOMIC_RELAXED) < 0)
        usleep(20000);
}

int fdatasync(int fd)
{
    int (*next)(int) = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
    delay_sync();
    return next(fd);
}

int fsync(int fd)
{
    int (*next)(int) = (int (*)(int))dlsym(RTLD_NEXT, "fsync");
    delay_sync();
    return next(fd);
}

static void shift(int64_t *seconds, int64_t *nanos)
{
    int64_t millis = asked(clock_ms);
    *seconds += millis / 1000;
    *nanos += millis % 1000 * 1000000;
    if (*nanos >= 1000000000) {
        *nanos -= 1000000000;
        *seconds += 1;
    } else if (*nanos < 0) {
        *nanos += 1000000000;
        *seconds -= 1;
    }
}

int clock_gettime(clockid_t clock, struct timespec *at)
{
    /* Looked up only once, because this is called very often. */
    static int (*next)(clockid_t, struct timespec *);
    int64_t seconds, nanos;
    int result;
    if (!next)
        next = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    result = next(clock, at);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
        seconds = at->tv_sec;
        nanos = at->tv_nsec;
        shift(&seconds, &nanos);
        at->tv_sec = seconds;
        at->tv_nsec = nanos;
    }
    return result;
}

int gettimeofday(struct timeval *restrict at, void *restrict zone)
{
    struct timespec now;
    int result = clock_gettime(CLOCK_REALTIME, &now);
    (void)zone;
    at->tv_sec = now.tv_sec;
    at->tv_usec = now.tv_nsec / 1000;
    return result;
}

time_t time(time_t *at)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (at)
        *at = now.tv_sec;
    return now.tv_sec;
}
