/* A preloaded library that makes a process read the file $UPTIME_FILE in place of /proc/uptime. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

int open64(const char *path, int flags, ...) {
    mode_t mode = 0;
    if ((flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE) {
        va_list rest;
        va_start(rest, flags);
        mode = va_arg(rest, mode_t);
        va_end(rest);
    }
    if (strcmp(path, "/proc/uptime") == 0) {
        path = getenv("UPTIME_FILE");
    }
    return openat64(AT_FDCWD, path, flags, mode);
}
