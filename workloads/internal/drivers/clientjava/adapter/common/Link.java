package rmqbench;

import java.io.BufferedInputStream;
import java.io.ByteArrayOutputStream;
import java.io.DataInputStream;
import java.io.FileInputStream;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.nio.ByteBuffer;

/**
 * The two pipes to the driver. They are not the standard streams, because the JVM and the clients print to those. One
 * thread at a time reads, and any thread may write.
 */
final class Link {
    /** Writers wait while so many bytes are pending, so that a stalled driver cannot fill the heap. */
    private static final int MAX_PENDING = 4 << 20;

    private final Buffer buffer = new Buffer();
    private final DataInputStream in = new DataInputStream(buffer);
    private final OutputStream out = new FileOutputStream("/dev/fd/4");

    private ByteArrayOutputStream pending = new ByteArrayOutputStream();
    private ByteArrayOutputStream flushing = new ByteArrayOutputStream();
    private boolean hasFlusher;

    Link() throws IOException {
    }

    Frame.Input read() throws IOException {
        byte[] frame = new byte[in.readInt()];
        in.readFully(frame);
        return new Frame.Input(frame);
    }

    /** Reports whether more has been read from the pipe than read has returned. */
    boolean hasBufferedInput() {
        return buffer.hasUnreadBytes();
    }

    /** Writes a frame. Frames that arrive during a write go out together, with the next write of the same thread. */
    void write(Frame.Output frame) {
        if (!append(frame.finish())) {
            return;
        }

        try {
            while (takePending()) {
                flushing.writeTo(out);
                flushing.reset();
            }
        } catch (IOException driverHasEnded) {
            Runtime.getRuntime().halt(0);
        }
    }

    /** Reports the failure of a request that a client has made on its own. The driver's protocol defines the codes. */
    void reportError(int requestCode, Outcome failure) {
        Frame.Output frame = new Frame.Output(Frame.REQUEST_ERROR).putInt(requestCode);
        write(failure.putInto(frame));
    }

    /** Adds a frame to the pending ones, and returns true if the caller has to flush them. */
    private synchronized boolean append(ByteBuffer frame) {
        try {
            while (pending.size() > MAX_PENDING) {
                wait();
            }
        } catch (InterruptedException e) { // a consumer that shuts down interrupts its threads
            Thread.currentThread().interrupt();
        }

        pending.write(frame.array(), 0, frame.position());
        boolean isFlusher = !hasFlusher;
        hasFlusher = true;
        return isFlusher;
    }

    /** Moves the pending frames to flushing. If there are none, the caller is no longer the flusher. */
    private synchronized boolean takePending() {
        hasFlusher = pending.size() > 0;
        if (pending.size() > MAX_PENDING) {
            notifyAll();
        }

        ByteArrayOutputStream empty = flushing;
        flushing = pending;
        pending = empty;
        return hasFlusher;
    }

    private static final class Buffer extends BufferedInputStream {
        Buffer() throws IOException {
            super(new FileInputStream("/dev/fd/3"), 64 << 10);
        }

        boolean hasUnreadBytes() {
            return pos < count;
        }
    }
}
