import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.util.Arrays;

import org.apache.rocketmq.tools.command.MQAdminStartup;

/**
 * Runs mqadmin commands one after the other in one machine: each line of input
 * is a command, its arguments apart by tabs. A line with the letter EOT alone
 * follows what a command printed, and stands at the start.
 */
public class Session {
    public static void main(String[] ignored) throws Exception {
        PrintStream out = new PrintStream(System.out, true, "UTF-8");
        System.setOut(out);
        System.setErr(out);
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, "UTF-8"));
        Thread.currentThread().setName("commands");
        Thread hurry = new Thread(Session::hurry);
        hurry.setDaemon(true);
        hurry.start();
        out.print("\u0004\n"); // ready
        for (String line; (line = in.readLine()) != null; ) {
            MQAdminStartup.main0(line.isEmpty() ? new String[0] : line.split("\t"), null);
            out.print("\n\u0004\n");
            out.flush();
        }
        System.exit(0);
    }

    /**
     * Wakes what the end of each command waits for, up to three seconds: a thread
     * that looks only so often whether it is to end.
     */
    private static void hurry() {
        Thread[] all = new Thread[1000];
        while (true) {
            try {
                Thread.sleep(20);
            } catch (InterruptedException e) {
                return;
            }
            int n = Thread.enumerate(all);
            boolean ending = Arrays.stream(all, 0, n).filter(t -> t.getName().equals("commands"))
                .flatMap(t -> Arrays.stream(t.getStackTrace())).anyMatch(f -> f.getMethodName().equals("join"));
            if (ending) {
                Arrays.stream(all, 0, n).filter(t -> t.getName().equals("NettyEventExecutor")).forEach(Thread::interrupt);
            }
        }
    }
}
