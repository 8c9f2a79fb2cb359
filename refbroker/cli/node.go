package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"syscall"

	"github.com/spf13/cobra"

	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/exporter"
)

// nodeFlags are the flags that all roles have, named as Java's.
type nodeFlags struct {
	configFile  string
	namesrvAddr string
	printAll    bool
	logLevel    string
}

func (f *nodeFlags) register(cmd *cobra.Command, namesrvHelp string) {
	cmd.Flags().StringVarP(&f.configFile, "configFile", "c", "", "configuration `FILE`, Java properties")
	cmd.Flags().StringVarP(&f.namesrvAddr, "namesrvAddr", "n", "", namesrvHelp)
	cmd.Flags().BoolVarP(&f.printAll, "printConfigItem", "p", false, "print all settings with their values, and exit")
	cmd.MarkFlagFilename("configFile", "conf", "properties") //nolint:errcheck // the flag exists
	f.registerLog(cmd)
}

func (f *nodeFlags) registerLog(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.logLevel, "log", "info", "log `LEVEL` on standard error: debug, info, warn or error")
	cmd.RegisterFlagCompletionFunc("log", cobra.FixedCompletions([]string{"debug", "info", "warn", "error"}, cobra.ShellCompDirectiveNoFileComp)) //nolint:errcheck // the flag exists
}

// withLog returns a RunE that calls run with the node's logger.
func (f *nodeFlags) withLog(run func(*cobra.Command, *slog.Logger) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) error {
		var level slog.Level
		if err := level.UnmarshalText([]byte(f.logLevel)); err != nil {
			return usagef("--log is %q, want debug, info, warn or error", f.logLevel)
		}
		return run(cmd, slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: level})))
	}
}

// loadTLS reads the TLS settings that the nodes of a machine share into targets. own are the node's
// own settings, which may name the file.
func loadTLS(log *slog.Logger, own *conf.Properties, targets ...any) error {
	if err := conf.LoadTLS(log, own, targets...); err != nil {
		return usagef("tls.config.file: %w", err)
	}
	return nil
}

// load reads the configuration file, if there is one, into targets.
func (f *nodeFlags) load(log *slog.Logger, targets ...any) (*conf.Properties, error) {
	if conf.Home() == "" {
		return nil, usagef("this user has no home folder, under which nodes keep their files; set the environment variable HOME")
	}
	if f.configFile == "" {
		return nil, loadTLS(log, nil, targets...)
	}
	p, err := conf.Load(f.configFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, usagef("configuration file %s does not exist; check the path given with -c", f.configFile)
	}
	if err != nil {
		return nil, usagef("configuration file %s cannot be read: %w; check the path given with -c", f.configFile, err)
	}
	if err := loadTLS(log, p, targets...); err != nil {
		return nil, err
	}
	conf.Warn(log, conf.Apply(p, targets...))
	return p, nil
}

// startError adds to the error of a start what the user can do about it.
func startError(err error, portKey string) error {
	if errors.Is(err, exporter.ErrListen) {
		portKey = exporter.ErrListen.Error()
	}
	if errors.Is(err, syscall.EADDRINUSE) {
		return usagef("the port is in use: %w; stop the other process or set %s in the file given with -c", err, portKey)
	}
	if errors.Is(err, syscall.EACCES) || errors.Is(err, fs.ErrPermission) {
		return usagef("permission denied: %w; run as a user who may, or name another place in the file given with -c", err)
	}
	return err
}

// serve prints the line ready, waits for the end of the command's context, and closes the node.
func serve(cmd *cobra.Command, node io.Closer, ready string) error {
	_, err := fmt.Fprintln(cmd.OutOrStdout(), ready)
	if err == nil {
		<-cmd.Context().Done()
	}
	return errors.Join(err, node.Close())
}

// serializeType returns the encoding that the ready line names.
func serializeType() string {
	if os.Getenv("ROCKETMQ_SERIALIZE_TYPE") == "ROCKETMQ" {
		return "ROCKETMQ"
	}
	return "JSON"
}
