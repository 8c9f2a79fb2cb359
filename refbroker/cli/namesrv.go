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
	"rmqbench/refbroker/internal/namesrv"
)

func namesrvCommand() *cobra.Command {
	var f nodeFlags
	cmd := &cobra.Command{
		Use:   "namesrv [-c FILE]",
		Short: "Run a name server, as mqnamesrv does",
		Example: `  refbroker namesrv
  refbroker namesrv -c namesrv.conf      # with listenPort=9877 in it
  refbroker namesrv -c namesrv.conf -p   # print the effective settings
  refbroker namesrv -c conf/controller/quick-start/namesrv.conf   # with a controller in it`,
		Args: nodeArgs,
		RunE: f.withLog(f.withPprof(f.runNamesrv)),
	}

	f.register(cmd, "accepted because mqnamesrv accepts it; has no effect")
	return cmd
}

func (f *nodeFlags) runNamesrv(cmd *cobra.Command, log *slog.Logger) (err error) {
	cfg := namesrv.DefaultConfig()
	control := controller.DefaultConfig()
	if cfg.File, err = f.load(log, &cfg, &control); err != nil {
		return err
	}

	control.File = cfg.File
	if f.configFile != "" {
		cfg.ConfigStorePath = f.configFile
		fmt.Fprintf(cmd.OutOrStdout(), "load config properties file OK, %s\n", f.configFile) //nolint:errcheck // see Run
	}

	if f.printAll {
		targets := []any{&cfg}
		if cfg.WithController {
			targets = append(targets, &control)
		}
		_, err := io.WriteString(cmd.OutOrStdout(), conf.Format(nil, targets...))
		return err
	}

	if cfg.ListenPort < 0 || cfg.ListenPort > 65535 {
		return usagef("listenPort is %d in %s, want 0 to 65535", cfg.ListenPort, f.configFile)
	}

	ns := namesrv.New(cfg, log)
	if err := ns.Start(); err != nil {
		return errors.Join(startError(err, "listenPort"), ns.Close())
	}

	ready := fmt.Sprintf("The Name Server boot success. serializeType=%s, address %s:%d",
		serializeType(), cfg.BindAddress, ns.Addr().Port())
	if !cfg.WithController {
		return f.serve(cmd, log, ns, ready)
	}
	if err = f.announce(cmd, ready, log); err == nil {
		err = f.serveController(cmd, control, log, "The ControllerManager")
	}

	return errors.Join(err, ns.Close())
}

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
  refbroker controller -c controller.conf -p   # print the effective settings`,
		Args: nodeArgs,
		RunE: f.withLog(f.withPprof(f.runController)),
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

	return f.serveController(cmd, cfg, log, "The Controller Server")
}

// serveController runs a controller, alone or in a name server's process. node is its name in the ready line.
func (f *nodeFlags) serveController(cmd *cobra.Command, cfg controller.Config, log *slog.Logger, node string) error {
	c := controller.New(cfg, log)
	if err := c.Start(); err != nil {
		return errors.Join(controllerStartError(err), c.Close())
	}
	return f.serve(cmd, log, c, bootLine(node, ""))
}

func controllerStartError(err error) error {
	switch {
	case errors.Is(err, controller.ErrConfig), errors.Is(err, controller.ErrStore):
		return usagef("%w", err)
	case errors.Is(err, syscall.ENOTDIR), errors.Is(err, syscall.EISDIR), errors.Is(err, fs.ErrExist),
		errors.Is(err, syscall.EROFS), errors.Is(err, fs.ErrNotExist):
		return usagef("%w; remove what is in the way, or set controllerStorePath in the file given with -c", err)
	}
	return startError(err, "another port in controllerDLegerPeers")
}
