/* Measures pins and evaluations: pins STATE CHANNEL. Prints the results in the order of ROWS in pins.rs. */
#include <assert.h>
#include <cairn.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#define OK(call) assert((call) == CAIRN_OK)
enum { PINS = 50, ROUNDS = 40, EVALUATIONS = 2000 };

static double cpu_nanos(void) {
    struct timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return now.tv_sec * 1e9 + now.tv_nsec;
}

static double resident_kibibytes(void) {
    long pages;
    FILE *file = fopen("/proc/self/statm", "r");
    assert(file && fscanf(file, "%*d %ld", &pages) == 1 && fclose(file) == 0);
    return pages * (sysconf(_SC_PAGESIZE) / 1024.0);
}

static void evaluate(cairn_rules *rules, int seed) {
    cairn_answer answer;
    OK(cairn_begin(rules, "t0", 1800000000000, seed, 1));
    OK(cairn_set(rules, "level", seed % 20));
    OK(cairn_decide(rules, NULL, 0, &answer));
    assert(answer.fired_count == 1);
}

static double evaluation_nanos(cairn_rules *rules) {
    double best = 1e18;
    for (int round = 0; round < ROUNDS; round++) {
        const double start = cpu_nanos();
        for (int seed = 0; seed < EVALUATIONS; seed++) evaluate(rules, seed);
        const double each = (cpu_nanos() - start) / EVALUATIONS;
        if (each < best) best = each;
    }
    return best;
}

int main(int argc, char **argv) {
    assert(argc == 3);
    cairn_rules *rules, *first, *pins[PINS];
    OK(cairn_open(argv[1], argv[2], NULL, NULL, NULL, &rules));
    OK(cairn_open_pinned(rules, &first));
    const double memory = resident_kibibytes(), start = cpu_nanos();
    for (int at = 0; at < PINS; at++) {
        OK(cairn_open_pinned(rules, &pins[at]));
        evaluate(pins[at], at);
    }
    printf("%f ", (cpu_nanos() - start) / PINS / 1e3);
    printf("%f ", (resident_kibibytes() - memory) / PINS);
    printf("%f %f\n", evaluation_nanos(rules), evaluation_nanos(first));
    cairn_close(rules);
}
