import java.nio.file.*;
import java.util.Collections;
import javax.persistence.*;
import javax.sql.DataSource;
import org.junit.*;
import org.junit.runner.RunWith;
import org.springframework.aop.framework.autoproxy.DefaultAdvisorAutoProxyCreator;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.*;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.orm.jpa.*;
import org.springframework.orm.jpa.vendor.EclipseLinkJpaVendorAdapter;
import org.springframework.stereotype.Component;
import org.springframework.test.context.ContextConfiguration;
import org.springframework.test.context.junit4.SpringRunner;
import org.springframework.transaction.*;
import org.springframework.transaction.annotation.*;
import org.springframework.transaction.interceptor.*;
import org.springframework.transaction.support.TransactionTemplate;

/** A Spring application's tests around the guide's component. They commit order 7 and no other. */
@RunWith(SpringRunner.class)
@ContextConfiguration(classes = Shop.Settings.class)
public class Shop {
    public interface Publisher {
        String publish(String topic, String key, String json);
    }

    static @PAGE@

    @Entity(name = "orders")
    public static class Order {
        @Id long id;
    }

    @Import({DefaultAdvisorAutoProxyCreator.class, Outbox.class})
    public static class Settings {
        @Bean
        DataSource dataSource() throws Exception {
            DataSource source = new DriverManagerDataSource(System.getenv("URL"));
            new JdbcTemplate(source).execute(new String(Files.readAllBytes(Paths.get("outbox.sql")), "UTF-8"));
            return source;
        }

        @Bean
        LocalContainerEntityManagerFactoryBean entityManagerFactory(DataSource source) {
            LocalContainerEntityManagerFactoryBean factory = new LocalContainerEntityManagerFactoryBean();
            factory.setDataSource(source);
            factory.setPackagesToScan("none");
            factory.setPersistenceUnitPostProcessors(unit -> unit.addManagedClassName(Order.class.getName()));
            factory.setJpaVendorAdapter(new EclipseLinkJpaVendorAdapter());
            factory.setJpaPropertyMap(Collections.singletonMap("eclipselink.weaving", "false"));
            return factory;
        }

        @Bean
        PlatformTransactionManager transactionManager(EntityManagerFactory factory) {
            return new JpaTransactionManager(factory);
        }

        // @EnableTransactionManagement needs class proxies, which fail in Debian's Spring.
        @Bean
        TransactionAttributeSourceAdvisor advisor(PlatformTransactionManager transactions) {
            return new TransactionAttributeSourceAdvisor(new TransactionInterceptor(transactions, new AnnotationTransactionAttributeSource()));
        }
    }

    @Autowired Publisher outbox;
    @Autowired DataSource source;
    @Autowired PlatformTransactionManager transactions;
    @PersistenceContext EntityManager entityManager;

    String placeOrder(long id) {
        Order order = new Order();
        order.id = id;
        entityManager.persist(order);
        return outbox.publish("orders.created", null, "{\"order\": " + id + "}");
    }

    @Test
    public void aCommitPublishes() {
        new TransactionTemplate(transactions).execute(status -> placeOrder(7));
    }

    @Test
    public void aTransactionSeesItsFlushedRowAndItsMessageAndRollsBothBack() {
        String select = "select count(*) from orders, outbox where orders.id = 8 and outbox.id = ?::uuid";
        Assert.assertEquals(1, (int) new TransactionTemplate(transactions).execute(status -> {
            status.setRollbackOnly();
            return new JdbcTemplate(source).queryForObject(select, Integer.class, placeOrder(8));
        }));
    }

    @Test(expected = IllegalTransactionStateException.class)
    public void aForgottenTransactionFails() {
        outbox.publish("orders.created", null, "{}");
    }

    @Test(expected = RuntimeException.class, timeout = 60000)
    public void aDatabaseThatDoesNotRespondFailsThePublish() {
        new TransactionTemplate(transactions).execute(status -> placeOrder(9));
    }
}
