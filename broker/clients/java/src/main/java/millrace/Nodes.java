package millrace;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Decides which URL gets a request: that of the destination's leader, or else the current one. It
 * knows the URLs by their index.
 */
final class Nodes {
    private static final Pattern DESTINATION = Pattern.compile("/v1/(topics|queues)/[^/?]+");
    private static final int DESTINATIONS_MAX = 1000;
    private static final double LOOKUP_INTERVAL_SECONDS = 30;
    /** A hint may name a leader that is dead, or that this client cannot reach. */
    private static final double AVOID_SECONDS = 10;
    /** In place of a node's number. It matches no hint, and is not looked up again. */
    private static final String BALANCER = "balancer";

    private final boolean follows;
    /** Null where it is unknown. */
    private final String[] numbers;
    private final double[] lookupAfter;
    private final Map<String, String> leaders = new HashMap<>();
    private int current;

    Nodes(int count, boolean followLeader) {
        follows = followLeader && count > 1;
        numbers = new String[count];
        lookupAfter = new double[count];
        current = ThreadLocalRandom.current().nextInt(count);
    }

    synchronized int choose(String path) {
        int index = find(leaders.get(destination(path)));
        return index < 0 ? current : index;
    }

    /** How many failures it takes to have tried every URL. */
    synchronized int tries(String path) {
        return numbers.length + (choose(path) == current ? 0 : 1);
    }

    /** The URL is not preferred again until it has responded to a lookup. */
    synchronized void failed(int index) {
        numbers[index] = null;
        lookupAfter[index] = Math.max(lookupAfter[index], Time.now() + AVOID_SECONDS);
        if (current == index) {
            current = (index + 1) % numbers.length;
        }
    }

    /** Takes the {@code Millrace-Leader} of a response. Returns the URLs to look up. */
    synchronized List<Integer> hinted(int index, String path, String leader) {
        String destination = destination(path);
        if (!follows || destination == null) {
            return List.of();
        }
        if (leaders.size() >= DESTINATIONS_MAX && !leaders.containsKey(destination)) {
            leaders.clear();
        }
        leaders.put(destination, leader);
        // A node never hints at itself, so this URL is a load balancer.
        if (leader.equals(numbers[index])) {
            numbers[index] = BALANCER;
        }
        if (find(leader) >= 0) {
            return List.of();
        }
        var due = new ArrayList<Integer>();
        for (int url = 0; url < numbers.length; url++) {
            if (numbers[url] == null && lookupAfter[url] <= Time.now()) {
                lookupAfter[url] = Time.now() + LOOKUP_INTERVAL_SECONDS;
                due.add(url);
            }
        }
        return due;
    }

    synchronized void identified(int index, String number) {
        numbers[index] = number;
    }

    private int find(String number) {
        return number == null ? -1 : Arrays.asList(numbers).indexOf(number);
    }

    private static String destination(String path) {
        Matcher matcher = DESTINATION.matcher(path);
        return matcher.lookingAt() ? matcher.group() : null;
    }
}
