package jobs;

import io.awspring.cloud.sqs.annotation.SqsListener;
import io.awspring.cloud.sqs.listener.SqsHeaders;
import io.awspring.cloud.sqs.listener.Visibility;
import io.awspring.cloud.sqs.operations.SqsTemplate;
import java.util.List;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.messaging.handler.annotation.Header;

/**
 * The application for Spring Cloud AWS. It reads application.properties from the working directory.
 *
 * <p>Jobs whose names begin with "ordered" use a FIFO queue, which Spring creates.
 */
public final class Jobs {
    private static final String RECEIVE_COUNT = SqsHeaders.MessageSystemAttributes.SQS_APPROXIMATE_RECEIVE_COUNT;

    private Jobs() {}

    public static void main(String[] words) {
        if (words[0].equals("work")) {
            SpringApplication.run(Worker.class);
            return;
        }

        try (var context = SpringApplication.run(Sender.class)) {
            var template = context.getBean(SqsTemplate.class);
            List.of(words).subList(1, words.length).forEach(job -> send(template, job));
        }
    }

    private static void send(SqsTemplate template, String job) {
        note("sending", job);
        if (job.startsWith("ordered")) {
            template.send(to -> to.queue("ordered.fifo").payload(job).messageGroupId("all"));
            return;
        }

        int delay = job.equals("delayed") ? 3 : 0;
        template.send(to -> to.queue("jobs").payload(job).header("length", job.length()).delaySeconds(delay));
    }

    private static void note(String event, String job) {
        System.out.println(event + " " + job + " at " + System.currentTimeMillis());
    }

    @SpringBootConfiguration
    @EnableAutoConfiguration
    static class Sender {}

    @SpringBootConfiguration
    @EnableAutoConfiguration
    static class Worker {
        @SqsListener(value = "jobs", messageVisibilitySeconds = "600")
        void perform(String job, @Header("length") int length, @Header(RECEIVE_COUNT) int attempt, Visibility lock)
                throws InterruptedException {
            note("started", job);

            boolean fails = job.equals("doomed") || (job.equals("flaky") && attempt == 1);
            if (fails || length != job.length()) {
                lock.changeTo(1);
                throw new IllegalStateException(job + " fails");
            }
            if (job.equals("long")) {
                Thread.sleep(35_000);
            }

            note("finished", job);
        }

        @SqsListener("ordered.fifo")
        void performInOrder(String job) {
            note("finished", job);
        }
    }
}
