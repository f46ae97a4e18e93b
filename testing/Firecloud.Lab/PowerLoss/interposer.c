// An LD_PRELOAD library that journals the file operations below one directory. FileJournal.cs controls it and reads the journal.
// One lock covers each operation and its entry, so every prefix of the journal is a state that the files really had.
// A write through a function that is not replaced here is missing after every power loss, which fails the test.
#define _GNU_SOURCE
#undef _FORTIFY_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

// The same order as FileOperationKind.
enum kind { CREATE_FILE, CREATE_DIRECTORY, RENAME, DELETE, WRITE, TRUNCATE, SYNC, FAILED_SYNC };

struct entry { int64_t kind, offset, length; char *path, *thread, *data; };

#define MAX_ENTRIES (1 << 20)

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct entry entries[MAX_ENTRIES];
static _Atomic int count, root_length;
static char root[PATH_MAX], ignored_syncs[PATH_MAX], failing_syncs[PATH_MAX];

// Clears the journal and selects the directory. An empty name stops the journaling.
void journal_reset(const char *directory, const char *ignored) {
    pthread_mutex_lock(&lock);
    while (count > 0) {
        struct entry *entry = &entries[--count];
        free(entry->path);
        free(entry->thread);
        free(entry->data);
    }
    strcpy(root, directory);
    strcpy(ignored_syncs, ignored);
    failing_syncs[0] = 0;
    root_length = strlen(root);
    pthread_mutex_unlock(&lock);
}

void journal_fail_syncs(const char *pattern) {
    pthread_mutex_lock(&lock);
    strcpy(failing_syncs, pattern);
    pthread_mutex_unlock(&lock);
}

int journal_count(void) { return count; }

void journal_get(int index, struct entry *entry) { *entry = entries[index]; }

static int is_journaled(const char *path) {
    int length = root_length;
    return length > 0 && strncmp(path, root, length) == 0 && (path[length] == '/' || path[length] == 0);
}

static int resolve(int descriptor, char *path) {
    char link[32];
    struct stat status;
    if (root_length == 0 || fstat(descriptor, &status) != 0 || status.st_nlink == 0) return 0;
    if (!S_ISREG(status.st_mode) && !S_ISDIR(status.st_mode)) return 0;
    snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
    ssize_t length = readlink(link, path, PATH_MAX - 1);
    path[length < 0 ? 0 : length] = 0;
    return is_journaled(path);
}

// The two begin functions take the lock if they return true, and end releases it.
static int begin_path(const char *path) { return is_journaled(path) && pthread_mutex_lock(&lock) == 0; }

static int begin_descriptor(int descriptor, char *path) {
    if (!resolve(descriptor, path)) return 0;
    pthread_mutex_lock(&lock);
    if (resolve(descriptor, path)) return 1; // The file may have been renamed in the meantime.
    pthread_mutex_unlock(&lock);
    return 0;
}

static void end(int has_effect, enum kind kind, const char *path, int64_t offset, const void *data, int64_t length) {
    // The text of RocksDB's diagnostic log is never read, and its writes would dominate the choice of crash points.
    if (has_effect && !((kind == WRITE || kind == TRUNCATE) && fnmatch("*/LOG", path, 0) == 0)) {
        char thread[16];
        prctl(PR_GET_NAME, thread);
        if (count == MAX_ENTRIES) abort();
        char *copy = memcpy(malloc(length + 1), data, length);
        entries[count] = (struct entry){kind, offset, length, strdup(path + root_length), strdup(thread), copy};
        count++;
    }
    pthread_mutex_unlock(&lock);
}

int open(const char *path, int flags, ...) {
    va_list arguments;
    va_start(arguments, flags);
    int mode = (flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(arguments, int) : 0;
    va_end(arguments);
    int journaled = begin_path(path);
    int is_new = journaled && access(path, F_OK) != 0;
    int result = syscall(SYS_openat, AT_FDCWD, path, flags, mode);
    if (journaled) end(result >= 0 && (is_new || (flags & O_TRUNC)), is_new ? CREATE_FILE : TRUNCATE, path, 0, "", 0);
    return result;
}

int mkdir(const char *path, mode_t mode) {
    int journaled = begin_path(path);
    int result = mkdirat(AT_FDCWD, path, mode);
    if (journaled) end(result == 0, CREATE_DIRECTORY, path, 0, "", 0);
    return result;
}

int rename(const char *from, const char *to) {
    int journaled = begin_path(to);
    int result = renameat(AT_FDCWD, from, AT_FDCWD, to);
    if (journaled) end(result == 0, RENAME, to, 0, from + root_length, strlen(from) - root_length);
    return result;
}

static int delete(const char *path, int flags) {
    int journaled = begin_path(path);
    int result = unlinkat(AT_FDCWD, path, flags);
    if (journaled) end(result == 0, DELETE, path, 0, "", 0);
    return result;
}

int unlink(const char *path) { return delete(path, 0); }

int rmdir(const char *path) { return delete(path, AT_REMOVEDIR); }

ssize_t write(int descriptor, const void *data, size_t length) {
    char path[PATH_MAX];
    int journaled = begin_descriptor(descriptor, path);
    ssize_t result = syscall(SYS_write, descriptor, data, length);
    if (journaled) end(result > 0, WRITE, path, lseek(descriptor, 0, SEEK_CUR) - result, data, result);
    return result;
}

ssize_t pwrite(int descriptor, const void *data, size_t length, off_t offset) {
    char path[PATH_MAX];
    int journaled = begin_descriptor(descriptor, path);
    ssize_t result = syscall(SYS_pwrite64, descriptor, data, length, offset);
    if (journaled) end(result > 0, WRITE, path, offset, data, result);
    return result;
}

int ftruncate(int descriptor, off_t length) {
    char path[PATH_MAX];
    int journaled = begin_descriptor(descriptor, path);
    int result = syscall(SYS_ftruncate, descriptor, length);
    if (journaled) end(result == 0, TRUNCATE, path, length, "", 0);
    return result;
}

// The real disk is never synced, because the journal alone determines which data survives.
int fsync(int descriptor) {
    char path[PATH_MAX];
    usleep(300); // The delay exposes responses that are sent before the sync completes.
    if (!begin_descriptor(descriptor, path)) return 0;
    int fails = fnmatch(failing_syncs, path, 0) == 0;
    end(fails || fnmatch(ignored_syncs, path, 0) != 0, fails ? FAILED_SYNC : SYNC, path, 0, "", 0);
    if (fails) errno = EIO;
    return -fails;
}

int fdatasync(int) __attribute__((alias("fsync")));
int open64(const char *, int, ...) __attribute__((alias("open")));
ssize_t pwrite64(int, const void *, size_t, off64_t) __attribute__((alias("pwrite")));
int ftruncate64(int, off64_t) __attribute__((alias("ftruncate")));
