/* The functions of glibc that Debian's libstdc++, libgcc and OpenSSL call. With them, platform-test.sh can use these libraries
   with musl in place of Alpine's builds. */
#define _GNU_SOURCE
#include <link.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

char __libc_single_threaded;
void *__memcpy_chk(void *to, const void *from, size_t size) { return memcpy(to, from, size); }
void *__memmove_chk(void *to, const void *from, size_t size) { return memmove(to, from, size); }
void *__memset_chk(void *to, int value, size_t size) { return memset(to, value, size); }
char *__strcpy_chk(char *to, const char *from) { return strcpy(to, from); }
char *__strcat_chk(char *to, const char *from) { return strcat(to, from); }
long __fdelt_chk(long descriptor) { return descriptor / 64; }
int __register_atfork(void) { return 0; }
int __cpu_indicator_init(void) { return 0; }

int __sprintf_chk(char *to, int flags, size_t size, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    return vsprintf(to, format, arguments);
}

unsigned arc4random(void) {
    unsigned value;
    getentropy(&value, sizeof value);
    return value;
}

/* The runtime learns of a thread's end from a thread-local destructor. Without it, the runtime would read the freed thread. */
struct destructor { void (*run)(void *); void *object; struct destructor *next; };
static pthread_key_t destructors;

static void run_destructors(void *first) {
    for (struct destructor *each = first; each; each = each->next) each->run(each->object);
}

__attribute__((constructor)) static void create_key(void) { pthread_key_create(&destructors, run_destructors); }

int __cxa_thread_atexit_impl(void (*run)(void *), void *object) {
    struct destructor *added = malloc(sizeof *added);
    *added = (struct destructor){run, object, pthread_getspecific(destructors)};
    return pthread_setspecific(destructors, added);
}

/* C++ exceptions use _dl_find_object to find the unwind table for an address. */
struct object { unsigned long long flags; void *address, *end, *link_map, *unwind_table; };

static int visit(struct dl_phdr_info *library, size_t size, void *data) {
    struct object *object = data;
    int is_found = 0;
    for (const ElfW(Phdr) *header = library->dlpi_phdr; header < library->dlpi_phdr + library->dlpi_phnum; header++) {
        size_t start = library->dlpi_addr + header->p_vaddr;
        if (header->p_type == PT_LOAD && (size_t)object->address - start < header->p_memsz) is_found = 1;
        if (header->p_type == PT_GNU_EH_FRAME) object->unwind_table = (void *)start;
    }
    return is_found;
}

int _dl_find_object(void *address, struct object *object) {
    object->address = address;
    return dl_iterate_phdr(visit, object) ? 0 : -1;
}
