package examples;

import static examples.Cluster.retry;

import io.etcd.jetcd.Client;
import io.etcd.jetcd.lease.LeaseKeepAliveResponse;
import io.etcd.jetcd.support.CloseableClient;
import io.grpc.stub.StreamObserver;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;

/** A lease that is renewed in the background, and revoked when it is closed. */
final class Lease implements AutoCloseable {
  private static final long TTL_SECONDS = 10;

  final long id;

  /** Completes when the lease has expired, or could not be renewed within its TTL. */
  final CompletableFuture<Void> lost = new CompletableFuture<>();

  private final Client client;
  private final CloseableClient renewals;

  Lease(Client client) throws ExecutionException, InterruptedException {
    this.client = client;
    id = retry(() -> client.getLeaseClient().grant(TTL_SECONDS)).getID();
    renewals = client.getLeaseClient().keepAlive(id, new Renewals());
  }

  @Override
  public void close() {
    renewals.close();
    // If this fails, the lease expires after its TTL.
    client.getLeaseClient().revoke(id).exceptionally(error -> null).join();
  }

  private final class Renewals implements StreamObserver<LeaseKeepAliveResponse> {
    @Override
    public void onNext(LeaseKeepAliveResponse response) {}

    @Override
    public void onError(Throwable error) {
      // jetcd also reports a broken connection here, and then reconnects. The lease survives that.
      if (!Cluster.isTransient(error)) {
        lost.complete(null);
      }
    }

    @Override
    public void onCompleted() {
      lost.complete(null);
    }
  }
}
