package examples;

import static examples.Cluster.bytes;
import static examples.Cluster.retry;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.KV;
import io.etcd.jetcd.KeyValue;
import io.etcd.jetcd.kv.TxnResponse;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.PutOption;
import java.util.List;
import java.util.Scanner;

/**
 * Reads lines of the form "CUSTOMER ORDER" from standard input, and records each order exactly once
 * in the sharded keyspace "shop". At the end, it prints each customer's order count.
 */
public final class Shards {
  // ANCHOR: shards
  static void main() throws Exception {
    try (Client client = Cluster.builder().header("trimaran-keyspace", "shop").build()) {
      KV kv = client.getKVClient();

      Scanner input = new Scanner(System.in);
      while (input.hasNext()) {
        String customer = input.next();
        String order = input.next();
        record(kv, customer, order);
        System.out.println("recorded " + customer + " " + order);
      }

      // This range spans all shards, so it is not a snapshot of a single point in time.
      GetOption prefix = GetOption.builder().isPrefix(true).build();
      for (KeyValue entry : retry(() -> kv.get(bytes("customers/"), prefix)).getKvs()) {
        if (entry.getKey().toString().endsWith("/count")) {
          System.out.println(entry.getKey() + "=" + entry.getValue());
        }
      }
    }
  }

  /** Stores an order and increments the customer's count, unless the order already exists. */
  private static void record(KV kv, String customer, String order) throws Exception {
    // Both keys start with customers/CUSTOMER/, so they are in the same shard.
    ByteSequence orderKey = bytes("customers/" + customer + "/orders/" + order);
    ByteSequence countKey = bytes("customers/" + customer + "/count");
    while (true) {
      List<KeyValue> current = retry(() -> kv.get(countKey)).getKvs();
      long count = current.isEmpty() ? 0 : Long.parseLong(current.getFirst().getValue().toString());
      // A missing key compares equal to revision 0.
      long revision = current.isEmpty() ? 0 : current.getFirst().getModRevision();

      Cmp isNew = new Cmp(orderKey, Cmp.Op.EQUAL, CmpTarget.createRevision(0));
      Cmp unchanged = new Cmp(countKey, Cmp.Op.EQUAL, CmpTarget.modRevision(revision));
      Op putOrder = Op.put(orderKey, bytes("placed"), PutOption.DEFAULT);
      Op putCount = Op.put(countKey, bytes(Long.toString(count + 1)), PutOption.DEFAULT);
      Op getOrder = Op.get(orderKey, GetOption.DEFAULT);
      // This is safe to retry: once an attempt has been applied, the conditions are false.
      TxnResponse response =
          retry(() -> kv.txn().If(isNew, unchanged).Then(putOrder, putCount).Else(getOrder).commit());
      if (response.isSucceeded() || response.getGetResponses().getFirst().getCount() > 0) {
        return;
      }
      // Another client changed the count first, so read it again.
    }
  }
  // ANCHOR_END: shards
}
