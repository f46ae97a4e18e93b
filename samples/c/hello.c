/* Writes a value and reads it back. To build and run this sample from the repository root:
 *   make -C integrations/lib739kv
 *   gcc samples/c/hello.c -Iintegrations/lib739kv -Lintegrations/lib739kv -l739kv -Wl,-rpath,$PWD/integrations/lib739kv -o hello
 *   ./hello 127.0.0.1:8808
 */
#include "lib739kv.h"
#include <stdio.h>

int main(int argc, char *argv[])
{
    char *nodes[] = {argc > 1 ? argv[1] : "127.0.0.1:8808", NULL};
    char value[KV739_BUFFER];
    if (kv739_init(nodes) != 0 || kv739_put("greeting", "hello from C", value) < 0 || kv739_get("greeting", value) != 0) {
        fprintf(stderr, "%s did not respond.\n", nodes[0]);
        return 1;
    }
    printf("%s\n", value);
    return 0;
}
