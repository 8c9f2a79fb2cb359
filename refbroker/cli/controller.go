package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"syscall"

	"github.com/spf13/cobra"

	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/controller"
)

func controllerCommand() *cobra.Command {
	var f nodeFlags
	cmd := &cobra.Command{
		Use:   "controller [-c FILE]",
		Short: "Run a controller, as mqcontroller does",
		Long: `controller runs one of the controllers that decide which replica of a broker is
the master. It listens on the port that controllerDLegerPeers gives it, for
brokers and for the other controllers, as Java's does.`,
		Example: `  refbroker controller -c conf/controller/controller-standalone.conf
  refbroker controller -c conf/controller/cluster-3n-independent/controller-n0.conf
  refbroker controller -c controller.conf -p   # what would be in force`,
		Args: noWords,
		RunE: f.withLog(f.runController),
	}
	f.register(cmd, "accepted because mqcontroller accepts it; has no effect")
	return cmd
}

func (f *nodeFlags) runController(cmd *cobra.Command, log *slog.Logger) (err error) {
	cfg := controller.DefaultConfig()
	if cfg.File, err = f.load(log, &cfg); err != nil {
		return err
	}
	if f.configFile != "" {
		fmt.Fprintf(cmd.OutOrStdout(), "load config properties file OK, %s\n", f.configFile) //nolint:errcheck // see Run
	}
	if f.printAll {
		_, err := io.WriteString(cmd.OutOrStdout(), conf.Format(nil, &cfg))
		return err
	}
	c, err := startController(cfg, log)
	if err != nil {
		return err
	}
	return serve(cmd, c, "The Controller Server boot success. serializeType="+serializeType())
}

// startController starts a controller. Its errors say what the user can do.
func startController(cfg controller.Config, log *slog.Logger) (*controller.Controller, error) {
	c := controller.New(cfg, log)
	if err := c.Start(); err != nil {
		return nil, errors.Join(controllerStartError(err), c.Close())
	}
	return c, nil
}

func controllerStartError(err error) error {
	switch {
	case errors.Is(err, controller.ErrConfig), errors.Is(err, controller.ErrStore):
		return usagef("%w", err)
	case errors.Is(err, syscall.ENOTDIR), errors.Is(err, syscall.EISDIR), errors.Is(err, fs.ErrExist),
		errors.Is(err, syscall.EROFS), errors.Is(err, fs.ErrNotExist):
		return usagef("%w; move away what is in its place, or set controllerStorePath in the file given with -c", err)
	}
	return startError(err, "another port in controllerDLegerPeers")
}
