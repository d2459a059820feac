package examples;

import static examples.Cluster.bytes;
import static examples.Cluster.retry;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.KV;
import io.etcd.jetcd.KeyValue;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.PutOption;
import java.util.List;
import java.util.Scanner;

/**
 * Acquires a lock, reads a line from standard input, and stores it under the key "report", provided
 * that it still holds the lock.
 */
public final class Lock {
  static void main() throws Exception {
    // Closing the lease revokes it, which releases the lock.
    try (Client client = Cluster.builder().build();
        Lease lease = new Lease(client)) {
      KV kv = client.getKVClient();

      // This is safe to retry, because a lease has at most one key in the lock's queue.
      ByteSequence key =
          retry(() -> client.getLockClient().lock(bytes("locks/report"), lease.id)).getKey();

      // The fencing token is the revision at which the lock's key was created.
      List<KeyValue> own = retry(() -> kv.get(key)).getKvs();
      if (own.isEmpty()) {
        throw new IllegalStateException("the lock was lost");
      }
      long token = own.getFirst().getCreateRevision();
      System.out.println("acquired the lock with token " + token);

      String report = readReport(); // The lock can expire during this step.

      // The cluster checks the token and writes the report in one atomic step.
      Cmp held = new Cmp(key, Cmp.Op.EQUAL, CmpTarget.createRevision(token));
      Op put = Op.put(bytes("report"), bytes(report), PutOption.DEFAULT);
      if (!retry(() -> kv.txn().If(held).Then(put).commit()).isSucceeded()) {
        throw new IllegalStateException("the lock was lost");
      }
      System.out.println("wrote the report");
    }
  }

  private static String readReport() {
    System.out.println("type the report and press Enter");
    return new Scanner(System.in).nextLine();
  }
}
