// With LD_PRELOAD, the program gets the signal with the number RENAME_SIGNAL right after it has renamed a file.
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

int rename(const char *from, const char *to) {
    int result = renameat(AT_FDCWD, from, AT_FDCWD, to);
    raise(atoi(getenv("RENAME_SIGNAL")));
    return result;
}
