import java.util.concurrent.CountDownLatch;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.context.ApplicationListener;
import org.springframework.context.event.ContextClosedEvent;

/** Stands for a database. A booking lasts into the shutdown, and fails if the ledger is closed. */
public class Ledger implements ApplicationListener<ContextClosedEvent>, DisposableBean {
    private final CountDownLatch shutdown = new CountDownLatch(1);
    private volatile boolean isClosed;

    public void book(String payment) throws InterruptedException {
        System.out.println("booking " + payment);
        shutdown.await();
        Thread.sleep(1000);

        if (isClosed) {
            throw new IllegalStateException("the ledger is closed");
        }
        System.out.println("booked " + payment);
    }

    @Override
    public void onApplicationEvent(ContextClosedEvent event) {
        shutdown.countDown();
    }

    @Override
    public void destroy() {
        isClosed = true;
        System.out.println("the ledger is closed");
    }
}
