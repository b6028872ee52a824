// The C++ driver of events.rs.
#include <cairn.hpp>
#include <cstdlib>
#include <iostream>

namespace {

constexpr std::uint32_t timeout_ms = 60000;

void require(cairn_status status) {
    if (status == CAIRN_OK) return;
    std::cerr << cairn_error() << '\n';
    std::exit(1);
}

cairn::EventMessage next(cairn::EventConsumer& consumer) {
    cairn_status status;
    const auto message = consumer.poll(status, timeout_ms);
    require(status);
    return message.value();
}

void publish(bool flushes) {
    cairn::EventPublisher publisher;
    require(publisher.open());
    for (std::string line; std::getline(std::cin, line);) require(publisher.publish("drop", line.c_str()));
    if (!flushes) std::exit(0);
    require(publisher.flush(timeout_ms));
    while (const auto receipt = publisher.poll()) std::cout << "stored " << receipt->id << '\n';
}

void consume(const char* name, int count, const char* cursor, int max_age_ms) {
    cairn::EventConsumer consumer;
    if (max_age_ms) require(consumer.open_max_age(name, std::chrono::milliseconds(max_age_ms), {"drop"}, {}, cursor));
    else require(consumer.open(name, {"drop"}, {}, cursor));
    while (count > 0) {
        const auto message = next(consumer);
        if (message.kind == CAIRN_MESSAGE_SUBSCRIBED) {
            std::cout << "subscribed " << std::boolalpha << message.new_consumer << std::endl;
        } else if (message.kind == CAIRN_MESSAGE_GAP) {
            std::cout << "gap " << message.missed << std::endl;
        } else {
            std::cout << "event " << message.id << ' ' << message.cursor << ' ' << message.payload << std::endl;
            count--;
        }
        require(consumer.ack(message));
    }
    require(consumer.close(timeout_ms));
}

void fields(const char* state, const char* channel) {
    cairn::EventPublisher publisher, offline;
    cairn::EventConsumer consumer, successor;
    require(publisher.open(state));
    require(consumer.open("fields", {"other", "dräche"}, {channel}, nullptr, state));
    require(publisher.publish({"dräche", "[1]", channel, "raid", UINT64_MAX, next(consumer).cursor.c_str()}));
    require(publisher.publish({"dräche", nullptr, "no/such", nullptr, 0, nullptr}));
    const auto event = next(consumer);
    std::cout << "event " << event.topic << ' ' << event.channel << ' ' << event.payload << ' ' << event.key_scope
              << ' ' << event.key_n << " pending " << consumer.health().value().pending << '\n';
    publisher.poll(timeout_ms);
    const auto receipt = publisher.poll(timeout_ms).value();
    if (receipt.kind == CAIRN_RECEIPT_FAILED) std::cout << "failed " << receipt.ticket << ' ' << receipt.code << '\n';
    const std::string problem = publisher.health().value().problem;
    std::cout << "problem " << problem.substr(0, problem.find(':')) << '\n';

    require(offline.open("no-agent"));
    require(offline.publish("t", nullptr));
    require(successor.open("fields"));
    cairn_status ended;
    consumer.poll(ended, timeout_ms);
    std::cout << "statuses " << publisher.publish("t", "{") << ' ' << offline.close(0) << ' ' << ended << '\n';

    cairn::Rules rules;
    require(rules.open(state, channel));
    const auto backend = rules.backend().value();
    std::cout << "backend " << backend.name << " (" << backend.reason << ")\n";
}

}  // namespace

int main(int argc, char** argv) {
    const std::string mode = argv[1];
    if (mode == "publish" || mode == "exit") publish(mode == "publish");
    if (mode == "consume") consume(argv[2], std::atoi(argv[3]), argv[4], argc > 5 ? std::atoi(argv[5]) : 0);
    if (mode == "fields") fields(argv[2], argv[3]);
}
