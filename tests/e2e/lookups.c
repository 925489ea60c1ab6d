/* Stands in for the name service. A name that starts with "silent" is appended to the file $ASKED, and hangs. It fails if the file
 * $RELEASE appears in the meantime. All other names lead to this machine. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **) = dlsym(RTLD_NEXT, "getaddrinfo");
    if (!name || strncmp(name, "silent", 6) != 0) {
        return real("127.0.0.1", service, hints, found);
    }
    int log = open(getenv("ASKED"), O_WRONLY | O_APPEND);
    dprintf(log, "%s\n", name);
    close(log);
    int was_released = access(getenv("RELEASE"), F_OK) == 0;
    do {
        sleep(1);
    } while (was_released || access(getenv("RELEASE"), F_OK) != 0);
    return EAI_AGAIN;
}
