/* Opens the rules and ends: ending LIBRARY STATE CHANNEL HOW STATUS. */
#include <dlfcn.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

typedef int open_fn(const char *, const char *, const char *, const char *, const char *, void **);

int main(int argc, char **argv) {
    void *library = argc == 6 ? dlopen(argv[1], RTLD_NOW) : NULL;
    void *rules = NULL;
    if (!library || ((open_fn *)dlsym(library, "cairn_open"))(argv[2], argv[3], NULL, NULL, NULL, &rules) != 0) {
        abort();
    }
    const char *how = argv[4];
    int status = atoi(argv[5]);
    if (strcmp(how, "play") == 0) {
        /* A run of under two seconds is no match. */
        sleep(3);
    } else if (strcmp(how, "close") == 0) {
        ((void (*)(void *))dlsym(library, "cairn_close"))(rules);
    } else if (strcmp(how, "fork") == 0) {
        if (fork() == 0) {
            exit(!status);
        }
        wait(NULL);
    } else if (strcmp(how, "unload") == 0) {
        /* The test decides when it releases the rules, and how long it cleans up. */
        getchar();
        ((void (*)(void *, bool))dlsym(library, "cairn_release"))(rules, false);
        dlclose(library);
        getchar();
    }
    return status;
}
