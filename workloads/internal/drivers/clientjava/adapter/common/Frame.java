package rmqbench;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** The types and the encoding of frames, as in frames.go. */
final class Frame {
    // From the driver.
    static final byte READ_CLOCK = 1;
    static final byte CHECK_SETTINGS = 2;
    static final byte START_PRODUCER = 3;
    static final byte START_CONSUMER = 4;
    static final byte CLOSE = 5;
    static final byte CRASH = 6;
    static final byte SEND = 7;
    static final byte VERDICT = 8;

    // To the driver.
    static final byte REPLY = 9;
    static final byte HEARTBEAT = 10;
    static final byte RESULT = 11;
    static final byte READY = 12;
    static final byte DELIVERY = 13;
    static final byte REQUEST_ERROR = 14;
    static final byte CHECKED = 15;

    private Frame() {
    }

    /** Reads the fields of a frame, in order. */
    static final class Input {
        final byte type;
        private final ByteBuffer fields;

        Input(byte[] frame) {
            fields = ByteBuffer.wrap(frame);
            type = fields.get();
        }

        boolean getBoolean() {
            return fields.get() != 0;
        }

        int getInt() {
            return fields.getInt();
        }

        byte[] getBytes() {
            byte[] bytes = new byte[fields.getInt()];
            fields.get(bytes);
            return bytes;
        }

        String getString() {
            return new String(getBytes(), StandardCharsets.UTF_8);
        }

        List<String> getStrings() {
            List<String> strings = new ArrayList<>();
            for (int n = getInt(); n > 0; n--) {
                strings.add(getString());
            }
            return strings;
        }

        Map<String, String> getMap() {
            Map<String, String> map = new LinkedHashMap<>();
            for (int n = getInt(); n > 0; n--) {
                String name = getString();
                map.put(name, getString());
            }
            return map;
        }
    }

    /** Builds a frame. A null string or array is written as an empty one. */
    static final class Output {
        private ByteBuffer bytes;

        Output(byte type) {
            this(type, 128);
        }

        Output(byte type, int expectedSize) {
            bytes = ByteBuffer.allocate(expectedSize);
            bytes.putInt(0).put(type);
        }

        Output putBoolean(boolean value) {
            reserve(1).put((byte) (value ? 1 : 0));
            return this;
        }

        Output putInt(int value) {
            reserve(Integer.BYTES).putInt(value);
            return this;
        }

        Output putLong(long value) {
            reserve(Long.BYTES).putLong(value);
            return this;
        }

        Output putBytes(byte[] value) {
            if (value == null) {
                return putInt(0);
            }
            reserve(Integer.BYTES + value.length).putInt(value.length).put(value);
            return this;
        }

        Output putString(String value) {
            return putBytes(value == null ? null : value.getBytes(StandardCharsets.UTF_8));
        }

        Output putStrings(Collection<String> values) {
            putInt(values.size());
            values.forEach(this::putString);
            return this;
        }

        Output putMap(Map<String, String> map) {
            putInt(map.size());
            map.forEach((name, value) -> putString(name).putString(value));
            return this;
        }

        /** Returns a buffer in which the frame ends at the position. */
        ByteBuffer finish() {
            return bytes.putInt(0, bytes.position() - Integer.BYTES);
        }

        private ByteBuffer reserve(int size) {
            if (bytes.remaining() < size) {
                int used = bytes.position();
                bytes = ByteBuffer.allocate(2 * used + size).put(bytes.array(), 0, used);
            }
            return bytes;
        }
    }
}
