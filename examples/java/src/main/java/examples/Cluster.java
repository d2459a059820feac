package examples;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.ClientBuilder;
import io.etcd.jetcd.common.exception.ErrorCode;
import io.etcd.jetcd.common.exception.EtcdExceptionFactory;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.MethodDescriptor;
import java.io.IOException;
import java.time.Duration;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;

/** The connection and retry code that the examples share. */
final class Cluster {
  private Cluster() {}

  /** Configures a client for the members in TRIMARAN_ENDPOINTS, or for `trimaran dev` by default. */
  static ClientBuilder builder() {
    String endpoints =
        System.getenv()
            .getOrDefault("TRIMARAN_ENDPOINTS", "127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379");
    return Client.builder()
        .target("ip:///" + endpoints)
        // Pings detect a member that hangs without closing its connections.
        .keepaliveTime(Duration.ofSeconds(10))
        .keepaliveTimeout(Duration.ofSeconds(5))
        .interceptor(new Deadlines());
  }

  /** Gives key and lease requests a deadline. Without one, jetcd waits indefinitely for a member. */
  private static final class Deadlines implements ClientInterceptor {
    private static final Set<String> SERVICES = Set.of("etcdserverpb.KV", "etcdserverpb.Lease");

    @Override
    public <Q, R> ClientCall<Q, R> interceptCall(
        MethodDescriptor<Q, R> method, CallOptions options, Channel next) {
      boolean isUnary = method.getType() == MethodDescriptor.MethodType.UNARY;
      if (isUnary && SERVICES.contains(method.getServiceName())) {
        options = options.withDeadlineAfter(2, TimeUnit.SECONDS);
      }
      return next.newCall(method, options);
    }
  }

  /**
   * Repeats a request while it fails with a transient error, up to 20 times. A write that failed in
   * this way may still have been applied, so the request must be safe to repeat.
   */
  static <T> T retry(Supplier<CompletableFuture<T>> request)
      throws ExecutionException, InterruptedException {
    for (int attempt = 1; ; attempt++) {
      try {
        return request.get().get();
      } catch (ExecutionException e) {
        if (!isTransient(e.getCause()) || attempt == 20) {
          throw e;
        }
        Thread.sleep(500);
      }
    }
  }

  /** Returns true for a timeout, and for the errors caused by a failed member or an election. */
  static boolean isTransient(Throwable error) {
    // grpc-java reports a connection that has just closed as UNKNOWN. The lock and election
    // services use that code for permanent errors, so check the cause instead.
    for (Throwable cause = error; cause != null; cause = cause.getCause()) {
      if (cause instanceof IOException) {
        return true;
      }
    }
    ErrorCode code = EtcdExceptionFactory.toEtcdException(error).getErrorCode();
    return code == ErrorCode.UNAVAILABLE || code == ErrorCode.DEADLINE_EXCEEDED;
  }

  static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }
}
