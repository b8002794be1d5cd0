import millrace.Client;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;

/** A Spring application around the README's recipe. Its client comes first, and so closes last. */
public class Shop {
    @Bean
    public Client client() {
        return Client.create();
    }

    public static void main(String[] args) {
        var context = new AnnotationConfigApplicationContext();
        context.register(Shop.class, Payments.class, Ledger.class);
        context.registerShutdownHook();
        context.refresh();
    }
}
