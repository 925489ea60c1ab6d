package com.etao.hadoop.hbase.queue;

import java.util.List;
import org.apache.thrift.TException;
import org.apache.thrift.protocol.TProtocolException;

/** A request to store messages, with the outcome of its last attempt. */
abstract class PublishRequest {
  PutResult result;
  HQueueException error;

  /** Whether a result accounts for every message. */
  abstract boolean isAnsweredBy(PutResult answer);

  /** Reads a TPublishResult. */
  Void readResult(Decoder in) throws TException {
    result = PutResult.read(in);
    error = null;
    if (!isAnsweredBy(result)) {
      throw new TProtocolException("the broker did not return an id for every message");
    }
    return null;
  }

  /** Reads the TPublishOutcome of each request. */
  static Void readOutcomes(Decoder in, List<? extends PublishRequest> requests) throws TException {
    if (in.protocol().readListBegin().size != requests.size()) {
      throw new TProtocolException("publishMany did not answer every request");
    }
    for (PublishRequest request : requests) {
      request.result = null;
      request.error = null;
      while (in.nextField()) {
        switch (in.field()) {
          case FieldIds.PUBLISH_OUTCOME_RESULT: request.readResult(in); break;
          case FieldIds.PUBLISH_OUTCOME_ERROR: request.error = HQueueException.read(in); break;
          default: in.skip();
        }
      }
      if (request.error == null && request.result == null) {
        throw new TProtocolException("publishMany returned an empty outcome");
      }
    }
    return null;
  }

  /** The outcome which says that the broker has no metadata session, or null. */
  static HQueueException sessionError(List<? extends PublishRequest> requests) {
    for (PublishRequest request : requests) {
      if (request.error != null && request.error.lacksSession()) {
        return request.error;
      }
    }
    return null;
  }
}
