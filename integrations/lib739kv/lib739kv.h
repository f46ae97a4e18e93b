/* The Firecloud C library, which reads and writes keys and fails over between several servers.
 *
 * The following rules apply to all functions:
 * - Strings are NUL-terminated byte sequences. The library does not interpret their encoding.
 * - A key has 1 to KV739_MAX_KEY bytes, and a value has 0 to KV739_MAX_VALUE bytes. Neither may contain '[' or ']'.
 * - Output buffers (value in kv739_get, old_value in kv739_put) must hold at least KV739_BUFFER bytes.
 * - An empty value is indistinguishable from a missing value.
 * - A function returns -1 and sends nothing if an argument is NULL, a key or value is invalid, or kv739_init has not been called.
 *   In these cases, a function without a return value does nothing.
 * - A function that returns -1 does not modify any buffer.
 * - All functions are thread-safe. Concurrent calls must not share a buffer that one of the calls writes to.
 * - kv739_get and kv739_put return within about 5 seconds.
 * - The library cannot be unloaded with dlclose. A forked child process must not call the library before it calls exec.
 */
#ifndef LIB739KV_H
#define LIB739KV_H

#ifdef __cplusplus
extern "C" {
#endif

#define KV739_MAX_KEY 128
#define KV739_MAX_VALUE 2048
#define KV739_BUFFER (KV739_MAX_VALUE + 1)
#define KV739_MAX_SERVERS 64
#define KV739_MAX_SERVER_NAME 261

/* Sets the list of servers. The function sends no requests, so it does not check whether the servers are running.
 *
 * servers: An array of 1 to KV739_MAX_SERVERS strings of the form "host:port", terminated by NULL or "". The host is an IPv4
 * address or a name that resolves to one, and names are resolved during this call. The port is between 1 and 65535. Each string
 * has at most KV739_MAX_SERVER_NAME bytes, and no address may occur twice.
 *
 * Returns 0 on success. The new list replaces any previous list and has no servers marked as failed. Calls in flight continue
 * with the previous list.
 * Returns -1 if the list is invalid or a host cannot be resolved. The previous list then remains in effect. */
int kv739_init(char *servers[]);

/* Marks a server as unreachable until kv739_recover is called. The library sends no requests to the server and ignores its
 * responses, even for calls that are already in flight.
 *
 * server: The server name exactly as it was passed to kv739_init. Unknown names are ignored. */
void kv739_fail(char *server);

/* Marks a server as reachable again after kv739_fail. */
void kv739_recover(char *server);

/* Reads the value of a key into the buffer value.
 *
 * Returns 0 if the key has a value.
 * Returns 1 if the key has no value. The buffer then contains "".
 * Returns -1 on failure, or if another API has stored a value that violates the rules at the top of this file. */
int kv739_get(char *key, char *value);

/* Sets the value of a key and stores the previous value in old_value. The write is applied at most once. value and old_value may
 * be the same buffer.
 *
 * Returns 0 if the write succeeded and the key had a previous value.
 * Returns 1 if the write succeeded and the key had no previous value. old_value then contains "".
 * Returns -1 on failure. Unless an argument was invalid or all servers were marked as failed, the write may have been applied or
 * may still be applied, so repeat it or write a newer value. */
int kv739_put(char *key, char *value, char *old_value);

#ifdef __cplusplus
}
#endif

#endif
