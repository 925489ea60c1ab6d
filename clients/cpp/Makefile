# make: generates and builds consumer and producer in the working folder. IDL and SOURCES say where what it reads is.
IDL ?= ../../idl/hqueue.thrift
SOURCES ?= .
CXXFLAGS ?= -O1
CXXFLAGS += -std=c++23 -Igenerated

all: consumer producer
consumer: consumer.o HQueueSubscriberService.o hqueue_types.o
producer: producer.o HQueueService.o hqueue_types.o
consumer producer:
	$(CXX) -o $@ $^ -lthrift

consumer.o producer.o: %.o: $(SOURCES)/%.cpp generated/made
	$(CXX) $(CXXFLAGS) -c -o $@ $<
HQueueSubscriberService.o HQueueService.o hqueue_types.o: %.o: generated/made
	$(CXX) $(CXXFLAGS) -c -o $@ generated/$*.cpp

generated/made: $(IDL)
	mkdir -p generated
	thrift --gen cpp -out generated $(IDL)
	touch $@
