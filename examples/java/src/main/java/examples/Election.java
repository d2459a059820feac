package examples;

import static examples.Cluster.bytes;
import static examples.Cluster.retry;

import io.etcd.jetcd.Client;
import io.etcd.jetcd.election.LeaderKey;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.PutOption;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;

/**
 * Campaigns under the name given as its argument. While it is the leader, it updates the key
 * "scheduler-status" once a second. Ctrl-C makes it resign.
 */
public final class Election {
  static void main(String[] args) {
    if (args.length != 1) {
      throw new IllegalArgumentException("usage: Election NAME");
    }
    // On Ctrl-C, interrupt this thread, and keep the JVM alive until it has resigned.
    Thread candidate = Thread.currentThread();
    CompletableFuture<Void> resigned = new CompletableFuture<>();
    Runnable stop =
        () -> {
          candidate.interrupt();
          resigned.join();
        };
    Runtime.getRuntime().addShutdownHook(new Thread(stop));
    try (Client client = Cluster.builder().build()) {
      run(client, args[0]);
    } catch (InterruptedException e) {
      candidate.interrupt();
    } finally {
      resigned.complete(null);
    }
  }

  // ANCHOR: election
  /** Campaigns again, with a new lease, whenever a campaign or a term ends. */
  private static void run(Client client, String name) throws InterruptedException {
    while (true) {
      // Closing the lease lets the next candidate take over without waiting for the TTL.
      try (Lease lease = new Lease(client)) {
        // A retry with the same lease keeps this candidate's place in the queue.
        var elections = client.getElectionClient();
        LeaderKey leadership =
            retry(() -> elections.campaign(bytes("scheduler"), lease.id, bytes(name))).getLeader();
        lead(client, name, leadership, lease);
        System.out.println("not the leader: the lease has expired");
      } catch (ExecutionException e) {
        System.out.println("not the leader: " + e.getCause());
      }
      Thread.sleep(1000);
    }
  }

  /** Does the leader's work until leadership is lost. */
  private static void lead(Client client, String name, LeaderKey leadership, Lease lease)
      throws ExecutionException, InterruptedException {
    long token = leadership.getRevision();
    System.out.println("elected with token " + token);

    // A leader may have been replaced without knowing it yet, so every write checks the token.
    Cmp leading = new Cmp(leadership.getKey(), Cmp.Op.EQUAL, CmpTarget.createRevision(token));
    Op update = Op.put(bytes("scheduler-status"), bytes(name + " " + token), PutOption.DEFAULT);
    while (!lease.lost.isDone()) {
      if (!retry(() -> client.getKVClient().txn().If(leading).Then(update).commit()).isSucceeded()) {
        return;
      }
      Thread.sleep(1000);
    }
  }
  // ANCHOR_END: election
}
