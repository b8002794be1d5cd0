package millrace;

import java.net.http.HttpRequest.BodyPublisher;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodySubscriber;
import java.net.http.HttpResponse.BodySubscribers;
import java.nio.ByteBuffer;
import java.util.concurrent.Flow;

/** Bodies that report each of their pieces, since the JDK's client has no limit for silence. */
final class Progress {
    private Progress() { }

    /** {@code onStart} runs before the request's first byte, and may throw to prevent it. */
    static BodyPublisher upload(byte[] bytes, Runnable onStart, Runnable onPiece) {
        return new BodyPublisher() {
            /** The JDK asks once it has a connection, and also if there is no body. */
            @Override
            public long contentLength() {
                onStart.run();
                return bytes.length;
            }

            @Override
            public void subscribe(Flow.Subscriber<? super ByteBuffer> target) {
                BodyPublishers.ofByteArray(bytes).subscribe(new Relay<>(target, onPiece));
            }
        };
    }

    static BodySubscriber<byte[]> download(Runnable onPiece) {
        BodySubscriber<byte[]> target = BodySubscribers.ofByteArray();
        return BodySubscribers.fromSubscriber(
            new Relay<>(target, onPiece), it -> target.getBody().toCompletableFuture().join());
    }

    private record Relay<T>(Flow.Subscriber<? super T> target, Runnable onPiece)
            implements Flow.Subscriber<T> {
        @Override
        public void onSubscribe(Flow.Subscription source) {
            onPiece.run();
            target.onSubscribe(source);
        }

        @Override
        public void onNext(T piece) {
            onPiece.run();
            target.onNext(piece);
        }

        @Override
        public void onError(Throwable error) {
            target.onError(error);
        }

        @Override
        public void onComplete() {
            target.onComplete();
        }
    }
}
