/* Prints the back end that runs a channel's rules, and the reason if it fell back to the interpreter. */
#include <cairn.h>
#include <stdio.h>

int main(int argc, char **argv) {
    cairn_rules *rules;
    cairn_backend backend;
    if (argc != 3 || cairn_open(argv[1], argv[2], NULL, NULL, NULL, &rules) != CAIRN_OK
        || cairn_rules_backend(rules, &backend) != CAIRN_OK) {
        fprintf(stderr, "%s\n", cairn_error());
        return 1;
    }
    printf("%.*s (%.*s)", (int)backend.name.length, backend.name.data, (int)backend.reason.length,
           backend.reason.data);
    cairn_close(rules);
    return 0;
}
