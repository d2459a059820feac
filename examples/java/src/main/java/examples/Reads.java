package examples;

import static examples.Cluster.bytes;
import static io.grpc.Metadata.ASCII_STRING_MARSHALLER;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.KV;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.ForwardingClientCall.SimpleForwardingClientCall;
import io.grpc.ForwardingClientCallListener.SimpleForwardingClientCallListener;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import java.time.LocalTime;
import java.util.List;
import java.util.concurrent.ExecutionException;

/** Writes the key "clock" once a second, and reads it back at three consistency levels. */
public final class Reads {
  private static final ByteSequence KEY = bytes("clock");

  // ANCHOR: reads
  static void main() throws InterruptedException {
    Session session = new Session();
    try (Client client = Cluster.builder().interceptor(session).build()) {
      KV kv = client.getKVClient();
      while (true) {
        try {
          var response = kv.put(KEY, bytes(LocalTime.now().toString())).get();
          System.out.println("write: revision " + response.getHeader().getRevision());
        } catch (ExecutionException e) {
          System.out.println("write: not acknowledged: " + e.getCause());
        }
        for (String level : List.of("session", "bounded=1s", "linearizable<200ms,eventual")) {
          try {
            session.level = level;
            long revision = kv.get(KEY).get().getHeader().getRevision();
            System.out.println(level + ": revision " + revision + ", served as " + session.served);
          } catch (ExecutionException e) {
            System.out.println(level + ": failed: " + e.getCause());
          }
        }
        Thread.sleep(1000);
      }
    }
  }

  /**
   * Sets the consistency level, and passes the token from each response to the next request. jetcd
   * has no per-request metadata, so a client with this interceptor must make one request at a time.
   */
  private static final class Session implements ClientInterceptor {
    private static final Metadata.Key<String> LEVEL =
        Metadata.Key.of("trimaran-consistency", ASCII_STRING_MARSHALLER);
    private static final Metadata.Key<String> TOKEN =
        Metadata.Key.of("trimaran-session", ASCII_STRING_MARSHALLER);

    volatile String level = "linearizable";
    volatile String served;
    private volatile String token = ""; // An empty token starts a new session.

    @Override
    public <Q, R> ClientCall<Q, R> interceptCall(
        MethodDescriptor<Q, R> method, CallOptions options, Channel next) {
      return new SimpleForwardingClientCall<>(next.newCall(method, options)) {
        @Override
        public void start(Listener<R> listener, Metadata request) {
          request.put(LEVEL, level);
          request.put(TOKEN, token);
          super.start(recordHeaders(listener), request);
        }
      };
    }

    private <R> ClientCall.Listener<R> recordHeaders(ClientCall.Listener<R> listener) {
      return new SimpleForwardingClientCallListener<>(listener) {
        @Override
        public void onHeaders(Metadata response) {
          served = response.get(LEVEL);
          if (response.containsKey(TOKEN)) {
            token = response.get(TOKEN);
          }
          super.onHeaders(response);
        }
      };
    }
  }
  // ANCHOR_END: reads
}
