// Runs a program and delays its syncs, and its reads of the files below a directory. DelayedDisks.cs sets the delays.
// A seccomp filter reports these system calls to a child process, which lets each one continue when it is due. LD_PRELOAD would
// not work for etcd, because Go programs make system calls without the C library.
//
// Usage: delay-disk CONTROL_FILE DIRECTORY PROGRAM [ARGUMENT...]
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define MAX_CALLS 1024
#define RECHECK_US 10000

// The contents of the control file.
struct delays { int64_t sync_us, read_us; };

// The delay is a pointer into the control file, so that a change also affects the calls that are already waiting.
struct call { uint64_t id; int64_t started_us; const volatile int64_t *delay_us; };

static struct call calls[MAX_CALLS];
static int call_count;

static int64_t now_us(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static int install_filter(void) {
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 3, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_pread64, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog program = {sizeof filter / sizeof *filter, filter};
    return syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &program);
}

static int reads_below(const struct seccomp_notif *request, const char *directory) {
    char link[64], path[PATH_MAX] = "";
    snprintf(link, sizeof link, "/proc/%d/fd/%d", request->pid, (int)request->data.args[0]);
    return readlink(link, path, sizeof path - 1) > 0 && strncmp(path, directory, strlen(directory)) == 0;
}

static void receive_call(int listener, const volatile struct delays *delays, const char *directory) {
    static const int64_t no_delay = 0;
    struct seccomp_notif request = {0};
    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &request) != 0) return;
    const volatile int64_t *delay_us = &delays->sync_us;
    if (request.data.nr == SYS_pread64)
        delay_us = delays->read_us > 0 && reads_below(&request, directory) ? &delays->read_us : &no_delay;
    calls[call_count++] = (struct call){request.id, now_us(), delay_us};
}

// Returns the time until the next call is due.
static int64_t continue_due_calls(int listener) {
    int64_t wait_us = RECHECK_US;
    for (int i = call_count - 1; i >= 0; i--) {
        int64_t remaining_us = calls[i].started_us + *calls[i].delay_us - now_us();
        if (remaining_us > 0) {
            if (remaining_us < wait_us) wait_us = remaining_us;
            continue;
        }
        // The call fails if a signal has interrupted the system call, which is then reported again.
        struct seccomp_notif_resp response = {.id = calls[i].id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
        ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
        calls[i] = calls[--call_count];
    }
    return wait_us;
}

static void supervise(int listener, const volatile struct delays *delays, const char *directory) {
    // With a normal priority, busy servers would postpone this process and so lengthen the delays.
    sched_setscheduler(0, SCHED_FIFO, &(struct sched_param){1});
    for (;;) {
        struct timespec timeout = {0, continue_due_calls(listener) * 1000};
        struct pollfd entry = {.fd = listener, .events = POLLIN};
        if (ppoll(&entry, call_count < MAX_CALLS, call_count > 0 ? &timeout : NULL, NULL) > 0)
            receive_call(listener, delays, directory);
    }
}

int main(int argument_count, char **arguments) {
    if (argument_count < 4) errx(2, "usage: delay-disk CONTROL_FILE DIRECTORY PROGRAM [ARGUMENT...]");
    int control = open(arguments[1], O_RDONLY | O_CLOEXEC);
    struct delays *delays = mmap(NULL, sizeof *delays, PROT_READ, MAP_SHARED, control, 0);
    if (delays == MAP_FAILED) err(1, "cannot map %s", arguments[1]);
    int listener = install_filter();
    if (listener < 0) err(1, "cannot install the seccomp filter");

    // The program keeps this process ID, so that signals reach it.
    pid_t program = getpid();
    if (fork() == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (getppid() != program) return 0;
        supervise(listener, delays, arguments[2]);
    }
    execvp(arguments[3], arguments + 3);
    err(1, "cannot run %s", arguments[3]);
}
