/* The C driver of events.rs. */
#define _POSIX_C_SOURCE 200809L
#include <cairn.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define TEXT(text) (int)(text).length, (text).data

enum { TIMEOUT_MS = 60000 };

static void require(cairn_status status) {
    if (status == CAIRN_OK) return;
    fprintf(stderr, "%s\n", cairn_error());
    exit(1);
}

static cairn_publisher *queue(void) {
    cairn_publisher *publisher;
    char line[256];
    require(cairn_publisher_open(NULL, 0, 0, &publisher));
    while (fgets(line, sizeof line, stdin)) {
        require(cairn_publish(publisher, &(cairn_event){.topic = "drop", .payload = line}, NULL));
    }
    return publisher;
}

static void publish(void) {
    cairn_publisher *publisher = queue();
    cairn_receipt receipt;
    require(cairn_publisher_flush(publisher, TIMEOUT_MS));
    while (cairn_publisher_next(publisher, 0, &receipt) == CAIRN_OK && receipt.kind == CAIRN_RECEIPT_STORED) {
        printf("stored %.*s\n", TEXT(receipt.id));
    }
    require(cairn_publisher_close(publisher, 0));
}

static void consume(const char *name, int count, const char *cursor, uint64_t max_age_ms) {
    const char *topic = "drop";
    cairn_consumer *consumer;
    cairn_message message;
    if (max_age_ms) require(cairn_consumer_open_max_age(NULL, name, &topic, 1, NULL, 0, cursor, max_age_ms, &consumer));
    else require(cairn_consumer_open(NULL, name, &topic, 1, NULL, 0, cursor, &consumer));
    while (count > 0) {
        require(cairn_consumer_next(consumer, TIMEOUT_MS, &message));
        switch (message.kind) {
        case CAIRN_MESSAGE_NONE:
            exit(2);
        case CAIRN_MESSAGE_SUBSCRIBED:
            printf("subscribed %s\n", message.new_consumer ? "true" : "false");
            break;
        case CAIRN_MESSAGE_GAP:
            printf("gap %" PRId64 "\n", message.missed);
            break;
        case CAIRN_MESSAGE_EVENT:
            printf("event %.*s %.*s %.*s\n", TEXT(message.id), TEXT(message.cursor), TEXT(message.payload));
            count--;
        }
        fflush(stdout);
        require(cairn_consumer_ack(consumer, message.sequence));
    }
    require(cairn_consumer_close(consumer, TIMEOUT_MS));
}

int main(int argc, char **argv) {
    if (argc > 3) consume(argv[2], atoi(argv[3]), argv[4], argc > 5 ? strtoull(argv[5], NULL, 10) : 0);
    else if (strcmp(argv[1], "exit") != 0) publish();
    else if (queue() && fork() > 0) wait(NULL);
    return 0;
}
