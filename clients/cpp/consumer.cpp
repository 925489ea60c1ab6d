// Prints every message that a queue pushes. Usage: consumer [PORT]
#include <cstdlib>
#include <iostream>
#include <memory>
#include <mutex>
#include <vector>

#include <thrift/protocol/TBinaryProtocol.h>
#include <thrift/server/TThreadedServer.h>
#include <thrift/transport/TBufferTransports.h>
#include <thrift/transport/TServerSocket.h>

#include "HQueueSubscriberService.h"

using namespace apache::thrift;

class Printer : public hqueue::HQueueSubscriberServiceIf {
  std::mutex output;  // Calls for different partitions can arrive in parallel.

  void handle(const hqueue::TMessage& m) {
    std::lock_guard<std::mutex> guard(output);
    // A std::string holds any bytes.
    std::cout << m.partitionID << '\t' << m.id.timestamp << ':' << m.id.sequenceID << '\t' << m.topic << '\t' << m.value << std::endl;
  }

  int32_t consumeMessages(const std::vector<hqueue::TMessage>& messages) override {
    int32_t consumed = 0;
    try {
      for (const auto& m : messages) {
        handle(m);
        consumed++;
      }
    } catch (const std::exception& error) {
      std::cerr << error.what() << '\n';
      return consumed > 0 ? consumed : -1;  // Never return 0 after a failure: it acknowledges the whole batch.
    }
    return 0;
  }
};

int main(int argc, char** argv) {
  // Limits for strings and lists, and the version word demanded: without these a stray byte makes the process allocate until it ends.
  auto protocols = std::make_shared<protocol::TBinaryProtocolFactory>(16384000, 100000, true, true);
  int port = argc > 1 ? std::atoi(argv[1]) : 9500;
  server::TThreadedServer server(std::make_shared<hqueue::HQueueSubscriberServiceProcessor>(std::make_shared<Printer>()),
                                 std::make_shared<transport::TServerSocket>("127.0.0.1", port),
                                 std::make_shared<transport::TBufferedTransportFactory>(),
                                 protocols);
  server.serve();
}
