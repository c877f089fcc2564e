/* Gives the sessions of a database a clock that a test advances. clock.rs builds this library, and PostgreSQL preloads it
 * with LD_PRELOAD, so the extension under test is the one that users get. Other databases keep the real time. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define REAL(function) ({ static typeof(&function) found; found ? found : (found = dlsym(RTLD_NEXT, #function)); })

/* `Shared` in clock.rs describes the fields. */
struct shared {
    _Atomic int64_t now, tick, random, held_pid, has_turn, lead;
};

/* Only the server has these, and not the programs that start it. */
extern unsigned MyDatabaseId __attribute__((weak));
extern int MyProcPid __attribute__((weak));
extern void *MyProcPort __attribute__((weak));
extern uint32_t *my_wait_event_info __attribute__((weak));

#define PG_WAIT_LOCK 0x03000000U

static struct shared *map_clock(unsigned database) {
    int saved_errno = errno;
    char path[32];
    /* A server runs in its data folder. */
    snprintf(path, sizeof path, "../clock-%u", database);
    int file = open(path, O_RDWR);
    void *memory = file < 0 ? NULL : mmap(NULL, sizeof(struct shared), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (memory == MAP_FAILED) abort();
    if (file >= 0) close(file);
    errno = saved_errno;
    return memory;
}

/* Returns the clock of this process's database, or NULL. */
static struct shared *own_clock(void) {
    static struct shared *shared;
    static int has_looked;
    if (!has_looked && &MyDatabaseId && MyDatabaseId) {
        has_looked = 1;
        shared = map_clock(MyDatabaseId);
    }
    return shared;
}

/* Returns the seconds by which a test has set the running clock of the whole server. */
static int64_t server_step(void) {
    static struct shared *shared;
    static int looked_in;
    if (!shared && &MyProcPid && MyProcPid != looked_in) {
        looked_in = MyProcPid;
        shared = map_clock(0);
    }
    return shared ? shared->lead / 1000000 : 0;
}

int clock_gettime(clockid_t id, struct timespec *time) {
    struct shared *shared = own_clock();
    if (!shared || (id != CLOCK_REALTIME && id != CLOCK_MONOTONIC)) {
        int status = REAL(clock_gettime)(id, time);
        if (id == CLOCK_REALTIME) time->tv_sec += server_step();
        return status;
    }
    int64_t now = (shared->now += shared->tick) - (id == CLOCK_MONOTONIC ? shared->lead : 0);
    *time = (struct timespec){now / 1000000, now % 1000000 * 1000};
    return 0;
}

int gettimeofday(struct timeval *time, void *zone) {
    (void)zone;
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    *time = (struct timeval){now.tv_sec, now.tv_nsec / 1000};
    return 0;
}

/* Every sleep on a latch ends here. A client's sleep takes no real time: it advances the clock. The held session instead
 * looks at the clock and its latch whenever the test gives it a turn. */
int epoll_wait(int set, struct epoll_event *events, int room, int milliseconds) {
    struct shared *shared = own_clock();
    if (!shared || !MyProcPort || milliseconds <= 0) return REAL(epoll_wait)(set, events, room, milliseconds);
    /* Polling for a lock is no sleep: only another session ends it. */
    if ((*my_wait_event_info & 0xff000000U) == PG_WAIT_LOCK) return REAL(epoll_wait)(set, events, room, milliseconds);
    int64_t end = shared->now - shared->lead + milliseconds * INT64_C(1000);
    for (pid_t pid = getpid();; shared->has_turn = 0) {
        while (shared->held_pid == pid && !shared->has_turn) usleep(1000);
        int ready = REAL(epoll_wait)(set, events, room, 0);
        if (ready != 0 || shared->now - shared->lead >= end) return ready;
        if (shared->held_pid != pid) break;
    }
    shared->now = end + shared->lead;
    return 0;
}

/* Ids and the jitter of retries decide the order of messages, so they must repeat with the times. */
ssize_t getrandom(void *buffer, size_t length, unsigned flags) {
    struct shared *shared = own_clock();
    if (!shared) return REAL(getrandom)(buffer, length, flags);
    for (size_t i = 0; i < length; i++) {
        /* splitmix64 */
        uint64_t z = (uint64_t)++shared->random * 0x9e3779b97f4a7c15;
        z = (z ^ z >> 30) * 0xbf58476d1ce4e5b9;
        z = (z ^ z >> 27) * 0x94d049bb133111eb;
        ((unsigned char *)buffer)[i] = z >> 56;
    }
    return length;
}
