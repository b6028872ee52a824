/* Checks one promise of the SDK's contract, in a state directory: contract PART. */
#include <assert.h>
#include <cairn.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#define OK(call) assert((call) == CAIRN_OK)
#define KILLS "live/cases_dev.kills"

static cairn_rules *rules;

static cairn_answer login(cairn_rules *handle) {
    cairn_answer answer;
    OK(cairn_begin(handle, "login", 1, 7, 1));
    OK(cairn_rate(handle, "logins", 0));
    OK(cairn_decide(handle, NULL, 0, &answer));
    return answer;
}

static void *boss_kill(void *unused) {
    const char *fields[] = {"zone", "first", "took", "share", "born"};
    cairn_answer answer;
    OK(cairn_begin(rules, "boss_kill", 1, 7, 2));
    OK(cairn_set(rules, "level", 50));
    for (int at = 0; at < 5; at++) OK(cairn_set(rules, fields[at], at < 2));
    OK(cairn_decide(rules, NULL, 0, &answer));
    assert(answer.fired_count > 0);
    return unused;
}

static void *decide(void *unused) {
    assert(cairn_decide(rules, NULL, 0, NULL) == CAIRN_REFUSED && strstr(cairn_error(), "another thread"));
    return unused;
}

static cairn_evaluation *evaluation;

static void *finish(void *unused) {
    OK(cairn_evaluation_set_player(evaluation, 1));
    OK(cairn_evaluation_rate(evaluation, "logins", 0));
    OK(cairn_evaluation_decide(evaluation, NULL, CAIRN_NO_MISSES, NULL, NULL));
    return unused;
}

static void on_another_thread(void *(*run)(void *)) {
    pthread_t thread;
    assert(pthread_create(&thread, NULL, run, NULL) == 0 && pthread_join(thread, NULL) == 0);
}

static void threads(void) {
    const cairn_answer answer = login(rules);
    assert(answer.fired_count > 0);
    const cairn_text rule = answer.fired[0];
    on_another_thread(boss_kill);
    assert(answer.fired[0].data == rule.data);
    /* This thread's evaluation was decided, and has been replaced. */
    decide(NULL);

    OK(cairn_begin(rules, "login", 1, 7, 1));
    on_another_thread(boss_kill);
    decide(NULL);

    /* Only an evaluation object moves between threads. */
    login(rules);
    on_another_thread(decide);
    OK(cairn_decide(rules, NULL, 0, NULL));
    evaluation = cairn_evaluation_new();
    OK(cairn_evaluation_begin(evaluation, rules, "login"));
    on_another_thread(boss_kill);
    on_another_thread(finish);
    cairn_evaluation_free(evaluation);
}

/* Turns the prepared kill switch on, as an agent does. `word` is the open generation file. */
static void kill_rule(int word, mode_t mode) {
    assert(chmod("kills", mode) == 0 && rename("kills", KILLS) == 0 && pwrite(word, "\1", 1, 5) == 1);
}

static void await_kill(cairn_rules *handle) {
    while (login(handle).off_count == 0) {
        OK(cairn_update(handle, NULL));
        poll(NULL, 0, 10);
    }
}

static void signals(int word) {
    /* The SDK's thread is running once it has loaded something. */
    kill_rule(word, 0600);
    await_kill(rules);
    sigset_t stop, before;
    sigemptyset(&stop);
    sigaddset(&stop, SIGTERM);
    assert(sigprocmask(SIG_BLOCK, &stop, &before) == 0 && !sigismember(&before, SIGTERM));
    int taken;
    assert(kill(getpid(), SIGTERM) == 0 && sigwait(&stop, &taken) == 0);
}

static void at_exit(void) {
    assert(cairn_begin(rules, "second", 1, 7, 1) == CAIRN_REFUSED && strstr(cairn_error(), "second"));
    login(rules);
    cairn_close(rules);
    puts("done");
}

/* Kills a rule during a fault, and plays until the SDK has logged it. */
static void fault(int word, bool is_shortage) {
    cairn_rules *pin;
    OK(cairn_open_pinned(rules, &pin));
    int log[2], standard_error = dup(2);
    assert(pipe(log) == 0 && dup2(log[1], 2) == 2);
    struct rlimit usual;
    assert(getrlimit(RLIMIT_NOFILE, &usual) == 0);
    const struct rlimit few = {is_shortage ? 3 : usual.rlim_cur, usual.rlim_max};
    assert(setrlimit(RLIMIT_NOFILE, &few) == 0);
    kill_rule(word, is_shortage ? 0600 : 0620);
    struct pollfd logged = {log[0], POLLIN, 0};
    for (int frames_since = 0; frames_since < 20; frames_since += poll(&logged, 1, 0)) {
        OK((is_shortage ? cairn_tick : cairn_update)(rules, NULL));
        OK((is_shortage ? cairn_tick : cairn_update)(pin, NULL));
        assert(login(rules).off_count == 0);
        poll(NULL, 0, 10);
    }
    while (!is_shortage && cairn_tick(rules, NULL) != CAIRN_FILES) poll(NULL, 0, 10);

    assert(setrlimit(RLIMIT_NOFILE, &usual) == 0 && chmod(KILLS, 0600) == 0 && dup2(standard_error, 2) == 2);
    char line[1024] = {0};
    assert(read(log[0], line, sizeof line - 1) > 0 && fputs(line, stderr) >= 0);
    await_kill(rules);
    await_kill(pin);
    cairn_close(pin);
}

/* Plays an agent that restarts while the game takes every free descriptor. */
static void restart(void) {
    const struct sockaddr_un address = {AF_UNIX, "live/reports"};
    struct pollfd agent = {socket(AF_UNIX, SOCK_STREAM, 0), POLLIN, 0};
    assert(bind(agent.fd, (const struct sockaddr *)&address, sizeof address) == 0 && listen(agent.fd, 1) == 0);
    const int link = accept(agent.fd, NULL, NULL);
    /* A report shows that the SDK has the connection. */
    char byte;
    assert(read(link, &byte, 1) == 1 && rename("live/reports", "away") == 0 && shutdown(link, SHUT_WR) == 0);
    while (read(link, &byte, 1) > 0) continue;
    /* This call waits until the SDK's thread has finished its attempt to reconnect. */
    OK(cairn_signal(rules, false, NULL));
    const struct rlimit few = {3, 3};
    assert(setrlimit(RLIMIT_NOFILE, &few) == 0 && rename("away", "live/reports") == 0);
    assert(poll(&agent, 1, -1) == 1);
}

int main(int argc, char **argv) {
    assert(argc == 2);
    alarm(120);
    const int word = open("live/cases_dev.gen", O_WRONLY);
    OK(cairn_open(".", "cases/dev", CAIRN_HOST, CAIRN_HOST, NULL, &rules));
    if (strcmp(argv[1], "exit") == 0) {
        assert(cairn_begin(rules, "first", 1, 7, 1) == CAIRN_REFUSED);
        return atexit(at_exit);
    }
    if (strcmp(argv[1], "threads") == 0) threads();
    else if (strcmp(argv[1], "signals") == 0) signals(word);
    else if (strcmp(argv[1], "restart") == 0) restart();
    else fault(word, strcmp(argv[1], "descriptors") == 0);
    cairn_close(rules);
    puts("done");
}
