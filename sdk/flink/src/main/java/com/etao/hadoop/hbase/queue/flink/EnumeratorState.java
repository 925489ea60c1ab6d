package com.etao.hadoop.hbase.queue.flink;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import org.apache.flink.core.memory.DataInputDeserializer;
import org.apache.flink.core.memory.DataOutputSerializer;

/** What the source keeps in a checkpoint besides the splits of its readers. It is public only because it is part of the source's type. */
public final class EnumeratorState {
  /** Splits have been created for this many partitions. It is 0 until the start has been resolved. */
  final int partitions;
  final List<PartitionSplit> unassigned;

  EnumeratorState(int partitions, List<PartitionSplit> unassigned) {
    this.partitions = partitions;
    this.unassigned = List.copyOf(unassigned);
  }

  // | partitions: i32 | count: i32 | splits |
  void write(DataOutputSerializer out) throws IOException {
    out.writeInt(partitions);
    out.writeInt(unassigned.size());
    for (PartitionSplit split : unassigned) {
      split.write(out);
    }
  }

  static EnumeratorState read(DataInputDeserializer in) throws IOException {
    int partitions = in.readInt();
    List<PartitionSplit> unassigned = new ArrayList<>();
    for (int left = in.readInt(); left > 0; left--) {
      unassigned.add(PartitionSplit.read(in));
    }
    return new EnumeratorState(partitions, unassigned);
  }
}
