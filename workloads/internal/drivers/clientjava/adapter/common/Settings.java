package rmqbench;

import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/**
 * Applies settings by calling the public setters of their names. So the client's own classes say which settings a version
 * has, and a setting that nobody names keeps the client's default.
 */
final class Settings {
    /** A setting that the client does not have, or a value that does not fit. */
    static final class Invalid extends Exception {
        private static final long serialVersionUID = 1L;

        final String name;
        /** The type of the values, or its constants. It is empty if the name is unknown. */
        final String expected;
        final transient Collection<String> known;

        Invalid(String name, String expected, Collection<String> known) {
            super(name);
            this.name = name;
            this.expected = expected;
            this.known = known;
        }
    }

    private static final Pattern DURATION = Pattern.compile("(\\d+)(ms|s)");

    private final Map<String, String> ofWorkload;
    private final Map<String, String> ofUser;

    Settings(Map<String, String> ofWorkload, Map<String, String> ofUser) {
        this.ofWorkload = ofWorkload;
        this.ofUser = ofUser;
    }

    /** Applies the workload's settings, and then those of the user's that are meant for one of these objects. */
    void applyTo(Object... targets) throws Exception {
        check(ofWorkload, targets);
        for (Map.Entry<String, String> setting : ofUser.entrySet()) {
            apply(setting.getKey(), setting.getValue(), targets);
        }
    }

    Settings ofUserOnly() {
        return new Settings(Collections.emptyMap(), ofUser);
    }

    /** Applies settings, each of which at least one of the objects must have. */
    static void check(Map<String, String> settings, Object... targets) throws Exception {
        for (Map.Entry<String, String> setting : settings.entrySet()) {
            if (!apply(setting.getKey(), setting.getValue(), targets)) {
                Set<String> known = new TreeSet<>();
                for (Object target : targets) {
                    known.addAll(findSetters(target).keySet());
                }
                throw new Invalid(setting.getKey(), "", known);
            }
        }
    }

    private static boolean apply(String name, String value, Object[] targets) throws Exception {
        boolean isKnown = false;
        for (Object target : targets) {
            Method setter = findSetters(target).get(name);
            if (setter == null) {
                continue;
            }

            Class<?> type = setter.getParameterTypes()[0];
            try {
                setter.invoke(target, parse(type, value));
            } catch (IllegalArgumentException e) {
                throw new Invalid(name, describe(type), Collections.emptyList());
            } catch (InvocationTargetException e) {
                throw new Invalid(name, describe(type) + " (" + e.getCause().getMessage() + ")", Collections.emptyList());
            }
            isKnown = true;
        }
        return isKnown;
    }

    private static Map<String, Method> findSetters(Object target) {
        Map<String, Method> setters = new TreeMap<>();
        for (Method method : target.getClass().getMethods()) {
            String name = method.getName();
            boolean isSetter = name.startsWith("set") && name.length() > 3 && method.getParameterCount() == 1;
            if (isSetter && describe(method.getParameterTypes()[0]) != null) {
                setters.put(Character.toLowerCase(name.charAt(3)) + name.substring(4), method);
            }
        }
        return setters;
    }

    /** Returns how values of a type are written, or null if they cannot be written as text. */
    private static String describe(Class<?> type) {
        if (type.isEnum()) {
            return Arrays.stream(type.getEnumConstants()).map(c -> ((Enum<?>) c).name()).collect(Collectors.joining(" | "));
        } else if (type == boolean.class) {
            return "true | false";
        } else if (type == long[].class) {
            return "long,long,...";
        } else if (type == Duration.class) {
            return "Duration (500ms, 3s)";
        } else if (type == int.class || type == long.class || type == String.class) {
            return type.getSimpleName();
        }
        return null;
    }

    @SuppressWarnings({"unchecked", "rawtypes"})
    private static Object parse(Class<?> type, String value) {
        Matcher duration = DURATION.matcher(value);
        if (type.isEnum()) {
            return Enum.valueOf((Class) type, value);
        } else if (type == boolean.class && (value.equals("true") || value.equals("false"))) {
            return Boolean.valueOf(value);
        } else if (type == long[].class) {
            return Arrays.stream(value.split(",")).mapToLong(Long::parseLong).toArray();
        } else if (type == Duration.class && duration.matches()) {
            long number = Long.parseLong(duration.group(1));
            return duration.group(2).equals("s") ? Duration.ofSeconds(number) : Duration.ofMillis(number);
        } else if (type == int.class) {
            return Integer.valueOf(value);
        } else if (type == long.class) {
            return Long.valueOf(value);
        } else if (type == String.class) {
            return value;
        }
        throw new IllegalArgumentException(value);
    }
}
