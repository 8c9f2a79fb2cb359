package cli

import (
	"errors"
	"fmt"
	"io"
	"log/slog"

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
  refbroker namesrv -c namesrv.conf -p   # what would be in force
  refbroker namesrv -c conf/controller/quick-start/namesrv.conf   # with a controller in it`,
		Args: noWords,
		RunE: f.withLog(f.runNamesrv),
	}
	f.register(cmd, "accepted because mqnamesrv accepts it; has no effect")
	return cmd
}

func (f *nodeFlags) runNamesrv(cmd *cobra.Command, log *slog.Logger) (err error) {
	cfg, control := namesrv.DefaultConfig(), controller.DefaultConfig()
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
	ready := fmt.Sprintf("The Name Server boot success. serializeType=%s, address %s:%d", serializeType(), cfg.BindAddress, ns.Addr().Port())
	if !cfg.WithController {
		return serve(cmd, ns, ready)
	}
	if _, err = fmt.Fprintln(cmd.OutOrStdout(), ready); err == nil {
		err = runWithin(cmd, control, log)
	}
	return errors.Join(err, ns.Close())
}

// runWithin runs a controller in the process of a name server.
func runWithin(cmd *cobra.Command, cfg controller.Config, log *slog.Logger) error {
	c, err := startController(cfg, log)
	if err != nil {
		return err
	}
	return serve(cmd, c, "The ControllerManager boot success. serializeType="+serializeType())
}
