/** Lets the main thread finish its work after SIGTERM or Ctrl-C. */
final class Shutdown {
  private volatile boolean isRequested;
  private volatile int exitCode;

  /** Call it on the main thread. */
  Shutdown() {
    var main = Thread.currentThread();
    main.setUncaughtExceptionHandler((_, error) -> {
      error.printStackTrace();
      exitCode = 1;
    });
    Runtime.getRuntime().addShutdownHook(new Thread(() -> waitFor(main)));
  }

  boolean isRequested() {
    return isRequested;
  }

  private void waitFor(Thread main) {
    isRequested = true;
    try {
      main.join();
      // Otherwise the exit code after SIGTERM is 143.
      Runtime.getRuntime().halt(exitCode);
    } catch (InterruptedException _) {
      Thread.currentThread().interrupt();
    }
  }
}
