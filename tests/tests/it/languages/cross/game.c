/* Follows a bundle file, and prints the size of a wave for each version until it is `argv[2]`. */
#include <cairn.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static void check(cairn_status status) {
    if (status != CAIRN_OK) {
        fprintf(stderr, "%s\n", cairn_error());
        exit(1);
    }
}

static int print_wave(cairn_rules *rules) {
    cairn_answer answer;
    check(cairn_begin(rules, "wave_start", 1800000000000, 7, 1));
    check(cairn_set(rules, "players", 4));
    check(cairn_decide(rules, NULL, 0, &answer));
    const int monsters = (int)answer.outcomes[0].values[0].raw;
    printf("monsters = %d\n", monsters);
    fflush(stdout);
    return monsters;
}

int main(int argc, char **argv) {
    if (argc != 3) {
        return 2;
    }
    cairn_rules *rules;
    check(cairn_open(argv[1], "my_game/dev", NULL, NULL, NULL, &rules));
    while (print_wave(rules) != atoi(argv[2])) {
        for (bool changed = false; !changed;) {
            usleep(16000); /* One frame. */
            check(cairn_tick(rules, &changed));
        }
    }
    cairn_close(rules);
    return 0;
}
