import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import org.apache.hadoop.hbase.*;
import org.apache.hadoop.hbase.client.*;
import org.apache.hadoop.hbase.quotas.*;
import org.apache.hadoop.hbase.security.access.*;
import org.apache.hadoop.hbase.util.Bytes;

/** What an operator does to a queue's table with HBase's own tools: Operator COMMAND TABLE [ARGUMENT]... */
public class Operator {
  static final byte[] MESSAGE = Bytes.toBytes("message");
  static final TableName RECORDS = TableName.valueOf("hqueue:partitions");
  static final TableName DELAYED = TableName.valueOf("hqueue:delayed");

  public static void main(String[] a) throws Exception {
    try (Connection c = ConnectionFactory.createConnection(HBaseConfiguration.create()); Admin admin = c.getAdmin()) {
      TableName name = TableName.valueOf(a[1]);
      switch (a[0]) {
        case "create" -> admin.createTable(TableDescriptorBuilder.newBuilder(name).setDurability(Durability.valueOf(a[2]))
            .setColumnFamily(ColumnFamilyDescriptorBuilder.newBuilder(MESSAGE).setTimeToLive(a[3]).build()).build());
        case "expire" -> expire(c.getTable(name), Integer.parseInt(a[2]));
        case "dump" -> dump(c, admin.getDescriptor(name));
        case "load" -> load(c, name, Files.readAllLines(Path.of(a[2])));
        case "grant" -> {
          admin.createNamespace(NamespaceDescriptor.create(name.getNamespaceAsString()).build());
          var rights = Permission.newBuilder(name.getNamespaceAsString()).withActionCodes(Bytes.toBytes(a[3])).build();
          admin.grant(new UserPermission(a[2], rights), false);
        }
        case "limit" -> {
          admin.flush(name);
          admin.setQuota(QuotaSettingsFactory.limitTableSpace(name, Long.parseLong(a[2]), SpaceViolationPolicy.NO_INSERTS));
        }
        default -> throw new IllegalArgumentException(a[0]);
      }
    }
  }

  /** Leaves only the headers of the first rows, as a short TTL on the values does, and puts a foreign row after each. */
  static void expire(Table table, int count) throws Exception {
    List<Row> changes = new ArrayList<>();
    for (Result row : table.getScanner(new Scan().setLimit(count))) {
      changes.add(new Delete(row.getRow()).addFamily(MESSAGE));
      changes.add(new Put(Bytes.add(row.getRow(), MESSAGE)).addColumn(MESSAGE, Bytes.toBytes("t"), MESSAGE));
    }
    table.batch(changes, new Object[changes.size()]);
  }

  /** Prints the queue's uid, then a line for each cell. Keys in the shared tables are printed without the table's incarnation. */
  static void dump(Connection c, TableDescriptor table) throws Exception {
    System.out.println(table.getValue("hqueue.uid"));
    byte[] prefix = bytes(table.getValue("hqueue.incarnation"));
    print("queue", c.getTable(table.getTableName()).getScanner(new Scan()), 0);
    print("records", c.getTable(RECORDS).getScanner(new Scan().setStartStopRowForPrefixScan(prefix)), prefix.length);
    if (c.getAdmin().tableExists(DELAYED)) {
      print("delayed", c.getTable(DELAYED).getScanner(new Scan().setStartStopRowForPrefixScan(prefix)), prefix.length);
    }
  }

  static void print(String table, ResultScanner rows, int skip) {
    for (Result row : rows) {
      for (Cell cell : row.rawCells()) {
        System.out.println(String.join("\t", table, Bytes.toHex(row.getRow()).substring(2 * skip), Bytes.toString(CellUtil.cloneFamily(cell)),
            Bytes.toStringBinary(CellUtil.cloneQualifier(cell)), Bytes.toStringBinary(CellUtil.cloneValue(cell)), "" + cell.getTimestamp()));
      }
    }
  }

  /** Restores a dump under a new incarnation, so that it can be loaded into one HBase many times. */
  static void load(Connection c, TableName name, List<String> lines) throws Exception {
    String incarnation = UUID.randomUUID().toString();
    var table = TableDescriptorBuilder.newBuilder(name).setValue("hqueue.uid", lines.get(0)).setValue("hqueue.incarnation", incarnation);
    List.of("message", "headers", "index").forEach(family -> table.setColumnFamily(ColumnFamilyDescriptorBuilder.of(family)));
    c.getAdmin().createTable(table.build());
    for (String line : lines.subList(1, lines.size())) {
      String[] f = line.split("\t");
      TableName target = f[0].equals("records") ? RECORDS : f[0].equals("delayed") ? DELAYED : name;
      Put put = new Put(Bytes.add(target.equals(name) ? new byte[0] : bytes(incarnation), Bytes.fromHex(f[1])));
      put.addColumn(Bytes.toBytes(f[2]), Bytes.toBytesBinary(f[3]), Long.parseLong(f[5]), Bytes.toBytesBinary(f[4]));
      c.getTable(target).put(put);
    }
  }

  static byte[] bytes(String uuid) {
    return Bytes.fromHex(uuid.replace("-", ""));
  }
}
