/* Black-box tests of lib739kv.so against a running four-node cluster. They rely only on docs/reference/kv739.md and lib739kv.h.
 *
 * kv739_test calls   PREFIX SERVER SERVER SERVER SERVER   checks the return values and limits with sequential calls
 * kv739_test threads PREFIX SERVER SERVER SERVER SERVER   checks concurrent calls from 8 threads; see threads() below
 *
 * All keys start with PREFIX. On success, the program prints "fine" and exits with 0. On failure, it prints the error and exits with 1. */
#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib739kv.h"

#define SERVERS 4
#define OVERSIZED 6000 /* A length in bytes that exceeds every buffer size and limit of the library. */

static const char *prefix;
static char *servers[SERVERS + 1];

static void fail_test(const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vprintf(format, arguments);
    va_end(arguments);
    printf("\n");
    fflush(stdout);
    _exit(1);
}

static void expect(const char *what, int expected, int got)
{
    if (expected != got) fail_test("%s returned %d, expected %d", what, got, expected);
}

static void expect_text(const char *what, const char *expected, const char *got)
{
    if (strcmp(expected, got) != 0)
        fail_test("%s returned '%.60s' (%zu bytes), expected '%.60s' (%zu bytes)", what, got, strlen(got), expected, strlen(expected));
}

static char *prefixed_key(const char *name)
{
    static _Thread_local char key[KV739_MAX_KEY + 1];
    snprintf(key, sizeof key, "%s %s", prefix, name);
    return key;
}

/* Allocates a string that repeats one character to the given length. */
static char *repeat_char(char fill, int length)
{
    char *text = malloc(length + 1);
    memset(text, fill, length);
    text[length] = 0;
    return text;
}

static void put(const char *name, const char *value, int expected, const char *expected_old)
{
    char old[KV739_BUFFER] = "untouched";
    expect("put", expected, kv739_put(prefixed_key(name), (char *)value, old));
    expect_text("put", expected_old, old);
}

static void get(const char *name, int expected, const char *expected_value)
{
    char value[KV739_BUFFER] = "untouched";
    expect("get", expected, kv739_get(prefixed_key(name), value));
    expect_text("get", expected_value, value);
}

/* Asserts that a put fails by returning -1 and leaving the output buffer unchanged. */
static void put_fails(char *key, char *value)
{
    char old[KV739_BUFFER] = "untouched";
    expect("a put that must fail", -1, kv739_put(key, value, old));
    expect_text("a put that must fail", "untouched", old);
}

static void get_fails(char *key)
{
    char value[KV739_BUFFER] = "untouched";
    expect("a get that must fail", -1, kv739_get(key, value));
    expect_text("a get that must fail", "untouched", value);
}

static void before_init(void)
{
    put_fails("key", "value");
    get_fails("key");
    kv739_fail(servers[0]);
    kv739_recover(servers[0]);
}

static void bad_lists(void)
{
    char *bad[] = {
        "nonsense", "127.0.0.1", "127.0.0.1:", ":8808", ":", "127.0.0.1:0", "127.0.0.1:65536", "127.0.0.1:-1", "127.0.0.1:80x", "127.0.0.1: 80",
        "127.0.0.1:99999999999999999999", "0.0.0.0:8808", "255.255.255.255:8808", "224.0.0.1:8808", "[::1]:8808", "no such host:8808",
        "\xff\xfe:8808", repeat_char('h', 300), repeat_char(':', 300), repeat_char('1', OVERSIZED),
    };
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++)
    {
        char *alone[] = {bad[i], NULL};
        expect(bad[i], -1, kv739_init(alone));
        char *last[] = {servers[0], servers[1], bad[i], NULL};
        expect(bad[i], -1, kv739_init(last));
    }
    char *none[] = {NULL}, *empty[] = {"", NULL}, *twice[] = {servers[0], servers[1], servers[0], NULL};
    expect("init(NULL)", -1, kv739_init(NULL));
    expect("init with an empty list", -1, kv739_init(none));
    expect("init with an empty name", -1, kv739_init(empty));
    expect("init with a duplicate server", -1, kv739_init(twice));

    char names[KV739_MAX_SERVERS + 1][32], *many[KV739_MAX_SERVERS + 2] = {NULL};
    for (int i = 0; i <= KV739_MAX_SERVERS; i++)
    {
        snprintf(names[i], sizeof names[i], "127.0.0.1:%d", 1000 + i);
        many[i] = names[i];
    }
    expect("init with too many servers", -1, kv739_init(many));
}

static void bad_arguments(void)
{
    char *keys[] = {NULL, "", "[", "]", "a[b", "a]b", "key]", repeat_char('k', KV739_MAX_KEY + 1), repeat_char('k', OVERSIZED)};
    for (size_t i = 0; i < sizeof keys / sizeof *keys; i++)
    {
        get_fails(keys[i]);
        put_fails(keys[i], "value");
    }
    char *values[] = {NULL, "[", "]", "a[b", "a]b", "value]", repeat_char('v', KV739_MAX_VALUE + 1), repeat_char('v', OVERSIZED)};
    for (size_t i = 0; i < sizeof values / sizeof *values; i++) put_fails(prefixed_key("bad"), values[i]);
    expect("get without a buffer", -1, kv739_get(prefixed_key("bad"), NULL));
    expect("put without a buffer", -1, kv739_put(prefixed_key("bad"), "value", NULL));
    expect("get with null arguments", -1, kv739_get(NULL, NULL));
    expect("put with null arguments", -1, kv739_put(NULL, NULL, NULL));
    get("bad", 1, "");

    /* kv739_fail and kv739_recover must ignore names that are not in the server list. */
    char *unknown[] = {NULL, "", "127.0.0.1:1", "nonsense", repeat_char('s', OVERSIZED)};
    for (size_t i = 0; i < sizeof unknown / sizeof *unknown; i++)
    {
        kv739_fail(unknown[i]);
        kv739_recover(unknown[i]);
    }
    put("good", "value", 1, "");
}

static void values(void)
{
    get("absent", 1, "");
    put("name", "one", 1, "");
    put("name", "two", 0, "one");
    put("name", "two", 0, "two");
    get("name", 0, "two");
    put("other", "x", 1, "");
    get("name", 0, "two");

    put("empty", "", 1, "");
    get("empty", 1, "");
    put("empty", "full", 1, "");
    put("empty", "", 0, "full");

    /* Values must round-trip unchanged, including UTF-8 text and every byte except NUL and square brackets. */
    char bytes[256] = {0};
    for (int c = 1, at = 0; c < 256; c++)
    {
        if (c != '[' && c != ']') bytes[at++] = (char)c;
    }
    put("bytes", bytes, 1, "");
    put("bytes", "gr\xc3\xbc\xc3\x9f\x65 \xe7\x8e\x8b", 0, bytes);
    get("bytes", 0, "gr\xc3\xbc\xc3\x9f\x65 \xe7\x8e\x8b");
    put(" \n k\xc3\xb6nig ", " \n", 1, "");
    get(" \n k\xc3\xb6nig ", 0, " \n");

    /* The caller may pass the same buffer for the new value and the previous value. */
    char both[KV739_BUFFER] = "mine";
    put("both", "before", 1, "");
    expect("put with one buffer", 0, kv739_put(prefixed_key("both"), both, both));
    expect_text("put with one buffer", "before", both);
    get("both", 0, "mine");
}

static void limits(void)
{
    char *key = repeat_char('k', KV739_MAX_KEY), *first = repeat_char('1', KV739_MAX_VALUE), *second = repeat_char('2', KV739_MAX_VALUE);
    /* A guard byte after each buffer detects a buffer overrun. */
    char old[KV739_BUFFER + 1], value[KV739_BUFFER + 1];
    old[KV739_BUFFER] = value[KV739_BUFFER] = '!';
    memcpy(key, prefix, strlen(prefix));
    expect("put with the maximum key and value sizes", 1, kv739_put(key, first, old));
    expect("put with the maximum key and value sizes", 0, kv739_put(key, second, old));
    expect_text("put with the maximum key and value sizes", first, old);
    expect("get with the maximum key and value sizes", 0, kv739_get(key, value));
    expect_text("get with the maximum key and value sizes", second, value);
    if (old[KV739_BUFFER] != '!' || value[KV739_BUFFER] != '!') fail_test("the library wrote past the end of a buffer");
}

static void failing(void)
{
    char text[16], before[16] = "start";
    put("failing", before, 1, "");
    /* Each server must work when all other servers are marked as failed. */
    for (int alone = 0; alone < SERVERS; alone++)
    {
        for (int i = 0; i < SERVERS; i++)
        {
            if (i != alone) kv739_fail(servers[i]);
        }
        get("failing", 0, before);
        snprintf(text, sizeof text, "at %d", alone);
        put("failing", text, 0, before);
        get("failing", 0, text);
        strcpy(before, text);
        for (int i = 0; i < SERVERS; i++) kv739_recover(servers[i]);
    }
    /* Mark the servers as failed one by one. Reads must succeed until no server is left. */
    for (int i = 0; i < SERVERS; i++)
    {
        get("failing", 0, before);
        kv739_fail(servers[i]);
    }
    get_fails(prefixed_key("failing"));
    put_fails(prefixed_key("failing"), "never");
    kv739_recover(servers[2]);
    get("failing", 0, before);
    /* Marking a server as failed twice has the same effect as marking it once. */
    kv739_fail(servers[2]);
    kv739_fail(servers[2]);
    kv739_recover(servers[3]);
    kv739_fail(servers[3]);
    get_fails(prefixed_key("failing"));
    /* A valid server list clears the failure marks, but an invalid list changes nothing. */
    char *nonsense[] = {"nonsense", NULL};
    expect("init with an invalid list", -1, kv739_init(nonsense));
    get_fails(prefixed_key("failing"));
    char *two[] = {servers[3], servers[0], "", "nonsense"};
    expect("init with a list terminated by \"\"", 0, kv739_init(two));
    get("failing", 0, before);
    /* Recovering a server that is not in the current list has no effect. */
    kv739_fail(servers[3]);
    kv739_recover(servers[1]);
    kv739_fail(servers[0]);
    get_fails(prefixed_key("failing"));
    expect("init", 0, kv739_init(servers));
    get("failing", 0, before);
}

/* ---- Concurrency test with 8 threads ---- */

#define THREADS 8
#define KEYS 2
#define MAX_PUTS 20000 /* The maximum number of puts per thread. */
#define PUTS_AFTER 50
#define MAX_FAILURES 200

struct put_record { int key, failed, old_thread, old_number; };
struct writer { pthread_t thread; int number, count, failures; struct put_record puts[MAX_PUTS]; };
static struct writer writers[THREADS];
static atomic_int done_puts, killed;

/* Parses a value of the form "thread.number". For the empty value, which no thread writes, both outputs are -1. */
static void read_value(const char *text, int *thread, int *number)
{
    char more;
    *thread = -1;
    *number = -1;
    if (*text == 0) return;
    if (sscanf(text, "%d.%d%c", thread, number, &more) != 2 || *thread < 0 || *thread >= THREADS || *number < 0)
        fail_test("read a value that no thread wrote: %s", text);
}

static char *shared_key(int key)
{
    char name[16];
    snprintf(name, sizeof name, "shared %d", key);
    return prefixed_key(name);
}

static void check_get(struct writer *writer, int key)
{
    char value[KV739_BUFFER];
    int thread, number, got = kv739_get(shared_key(key), value);
    if (got == -1) { writer->failures++; return; }
    read_value(value, &thread, &number);
    if (got == 1 && writer->count > KEYS && writer->failures == 0) fail_test("a get found no value after a successful put");
}

static void *write_and_read(void *argument)
{
    struct writer *writer = argument;
    for (int after = 0; after < PUTS_AFTER;)
    {
        char value[32], old[KV739_BUFFER];
        int i = writer->count, was_killed = atomic_load(&killed);
        if (i == MAX_PUTS) fail_test("a thread reached its put limit before the test ended");
        struct put_record *put = &writer->puts[i];
        put->key = i % KEYS;
        snprintf(value, sizeof value, "%d.%d", writer->number, i);
        int got = kv739_put(shared_key(put->key), value, old);
        put->failed = got == -1;
        if (put->failed)
        {
            if (++writer->failures > MAX_FAILURES) fail_test("too many failures");
        }
        else
        {
            read_value(old, &put->old_thread, &put->old_number);
            if ((put->old_thread < 0) != (got == 1)) fail_test("put returned %d with the old value '%s'", got, old);
            atomic_fetch_add(&done_puts, 1);
            after += was_killed;
        }
        writer->count++;
        if (i % 4 == 0) check_get(writer, put->key);
    }
    return NULL;
}

static struct put_record *find(int thread, int number)
{
    if (thread < 0) return NULL;
    if (number >= writers[thread].count) fail_test("read a value that was never written: %d.%d", thread, number);
    return &writers[thread].puts[number];
}

/* Checks that the puts to a key form a single chain. At most one put may return a given value as its previous value, because
 * otherwise a put was applied twice or two puts were not serialized. Following the previous values back from the final value must
 * visit every successful put once, and must respect the order of each thread's puts. A put with an unknown outcome breaks the
 * chain, so one additional chain end is allowed for each such put. */
static void check_chain(int key)
{
    static char seen[THREADS][MAX_PUTS];
    int done = 0, failed = 0, ends = 0, firsts = 0, met = 0, next[THREADS];
    memset(seen, 0, sizeof seen);
    for (int t = 0; t < THREADS; t++)
    {
        next[t] = MAX_PUTS;
        for (int i = 0; i < writers[t].count; i++)
        {
            struct put_record *put = &writers[t].puts[i];
            if (put->key != key) continue;
            if (put->failed) { failed++; continue; }
            done++;
            struct put_record *old = find(put->old_thread, put->old_number);
            if (old == NULL) { firsts++; continue; }
            if (old == put || old->key != key) fail_test("%d.%d replaced %d.%d", t, i, put->old_thread, put->old_number);
            if (seen[put->old_thread][put->old_number]++) fail_test("%d.%d was replaced twice", put->old_thread, put->old_number);
        }
    }
    for (int t = 0; t < THREADS; t++)
    {
        for (int i = 0; i < writers[t].count; i++)
        {
            if (writers[t].puts[i].key == key && !writers[t].puts[i].failed && !seen[t][i]) ends++;
        }
    }
    if (firsts > 1) fail_test("%d puts found no previous value, expected at most 1", firsts);
    if (ends > 1 + failed) fail_test("found %d chain ends, but only %d puts failed", ends, failed);

    char value[KV739_BUFFER];
    int thread, number;
    expect("the last get", 0, kv739_get(shared_key(key), value));
    read_value(value, &thread, &number);
    for (struct put_record *put; (put = find(thread, number)) != NULL && !put->failed; met++)
    {
        if (put->key != key) fail_test("%d.%d is a value of another key", thread, number);
        if (number >= next[thread]) fail_test("%d.%d took effect after %d.%d", thread, number, thread, next[thread]);
        next[thread] = number;
        thread = put->old_thread;
        number = put->old_number;
    }
    if (failed == 0 && met != done) fail_test("%d puts succeeded, but the chain contains %d", done, met);
    printf("key %d: %d puts done, %d failed, %d in the last chain\n", key, done, failed, met);
}

/* Runs the writer threads and prints "running" after 400 successful puts. The caller may then kill a node while the threads keep
 * writing. After a line arrives on standard input, each thread performs 50 more successful puts and stops. Some puts may fail even
 * if no node is killed, because on a busy machine a retried put may find that its previous value is no longer available. */
static void threads(void)
{
    char line[64];
    for (int t = 0; t < THREADS; t++)
    {
        writers[t].number = t;
        if (pthread_create(&writers[t].thread, NULL, write_and_read, &writers[t]) != 0) fail_test("cannot create a thread");
    }
    while (atomic_load(&done_puts) < 400) usleep(1000);
    printf("running\n");
    fflush(stdout);
    if (fgets(line, sizeof line, stdin) == NULL) fail_test("standard input ended before the stop signal");
    atomic_store(&killed, 1);
    for (int t = 0; t < THREADS; t++) pthread_join(writers[t].thread, NULL);
    for (int key = 0; key < KEYS; key++) check_chain(key);
}

int main(int count, char *arguments[])
{
    if (count != 3 + SERVERS) fail_test("kv739_test calls|threads PREFIX SERVER SERVER SERVER SERVER");
    prefix = arguments[2];
    memcpy(servers, arguments + 3, SERVERS * sizeof *servers);
    if (strcmp(arguments[1], "calls") == 0)
    {
        before_init();
        bad_lists();
        before_init();
        expect("init", 0, kv739_init(servers));
        values();
        limits();
        bad_arguments();
        failing();
    }
    else
    {
        expect("init", 0, kv739_init(servers));
        threads();
    }
    printf("fine\n");
    return 0;
}
