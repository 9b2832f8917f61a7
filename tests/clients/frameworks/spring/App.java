package shop;

import jakarta.persistence.*;
import java.util.*;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.ApplicationEventPublisher;
import org.springframework.data.jpa.repository.JpaRepository;
import org.springframework.transaction.event.TransactionalEventListener;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.bind.annotation.*;

/** An application around the guides' classes. Each route is something that a test asks it to do. */
@SpringBootApplication
@RestController
public class App {
    static Outbox outbox;

    private final OrderService orders;
    private final TransactionTemplate transactions;
    private final ApplicationEventPublisher events;
    @PersistenceContext private EntityManager entities;

    App(Outbox outbox, OrderService orders, TransactionTemplate transactions, ApplicationEventPublisher events) {
        App.outbox = outbox;
        this.orders = orders;
        this.transactions = transactions;
        this.events = events;
    }

    public static void main(String[] arguments) {
        SpringApplication.run(App.class, arguments);
    }

    @PostMapping("/orders/{id}")
    void place(@PathVariable long id) {
        orders.place(new Order(id));
    }

    @PostMapping("/rolled-back/{id}")
    void rollBack(@PathVariable long id) {
        transactions.executeWithoutResult(status -> {
            orders.place(new Order(id));
            status.setRollbackOnly();
        });
    }

    @PostMapping("/without-transaction")
    void withoutTransaction() {
        outbox.publish("refused", null, Map.of());
    }

    record Committed() {}

    @PostMapping("/after-commit")
    void afterCommit() {
        transactions.executeWithoutResult(status -> events.publishEvent(new Committed()));
    }

    @TransactionalEventListener
    void on(Committed event) {
        outbox.publish("refused", null, Map.of());
    }

    /** Creates a customer with three notes, and then changes the customer and one note. */
    @PostMapping("/callbacks")
    void callbacks() {
        transactions.executeWithoutResult(status -> {
            Customer customer = new Customer();
            for (int i = 0; i < 3; i++) {
                Note note = new Note();
                note.customer = customer;
                customer.notes.add(note);
            }
            entities.persist(customer);
        });
        transactions.executeWithoutResult(status -> {
            Customer customer = entities.find(Customer.class, 1L);
            customer.name = "renamed";
            customer.notes.get(0).body = "naïve 😀 ? 'quoted' \\";
        });
    }
}

interface OrderRepository extends JpaRepository<Order, Long> {}

@Entity
@Table(name = "orders")
class Order {
    @Id private Long id;

    Order() {}

    Order(long id) {
        this.id = id;
    }

    Long getId() {
        return id;
    }
}

/** Its ID is assigned, so Hibernate inserts it during a flush. */
@Entity
@Table(name = "customers")
class Customer {
    @Id long id = 1;
    String name;

    @OneToMany(mappedBy = "customer", cascade = CascadeType.ALL)
    List<Note> notes = new ArrayList<>();

    @PostPersist
    void created() {
        App.outbox.publish("customers.created", null, Map.of("customer", id));
    }
}

/** Its ID is generated, so Hibernate inserts it at once. */
@Entity
@Table(name = "notes")
class Note {
    @Id
    @GeneratedValue(strategy = GenerationType.IDENTITY)
    Long id;

    @ManyToOne Customer customer;
    String body;

    @PostPersist
    void created() {
        App.outbox.publish("notes.created", null, Map.of("note", id));
    }

    @PostUpdate
    void changed() {
        App.outbox.publish("notes.changed", null, Map.of("body", body));
    }
}
