# Prints every message that a queue pushes. Usage: consumer.rb [PORT]
require "thrift"
require "h_queue_subscriber_service"

class Printer
  OUTPUT = Mutex.new # Calls for different partitions can arrive in parallel.

  def consumeMessages(messages)
    messages.each_with_index do |m, consumed|
      # Topic and value are strings of bytes (ASCII-8BIT).
      OUTPUT.synchronize { $stdout.write("#{m.partitionID}\t#{m.id.timestamp}:#{m.id.sequenceID}\t".b, m.topic, "\t", m.value, "\n") }
      $stdout.flush
    rescue StandardError => e
      warn e.full_message
      return consumed > 0 ? consumed : -1 # Never return 0 after a failure: it acknowledges the whole batch.
    end
    0
  end
end

port = (ARGV[0] || 9500).to_i
server = Thrift::ThreadedServer.new(
  HQueue::HQueueSubscriberService::Processor.new(Printer.new),
  Thrift::ServerSocket.new("127.0.0.1", port),
  Thrift::BufferedTransportFactory.new,
  Thrift::BinaryProtocolFactory.new
)
server.serve
