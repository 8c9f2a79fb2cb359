package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"syscall"

	"github.com/spf13/cobra"

	"rmqbench/refbroker/internal/broker"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/proxy"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/vfs"
)

type brokerFlags struct {
	nodeFlags
	printImportant  bool
	enableProxy     bool
	proxyConfigPath string
}

func brokerCommand() *cobra.Command {
	var f brokerFlags
	cmd := &cobra.Command{
		Use:   "broker [-n ADDR] [-c FILE]",
		Short: "Run a broker, as mqbroker does",
		Example: `  refbroker broker -n 127.0.0.1:9876
  refbroker broker -n 127.0.0.1:9876 -c conf/2m-noslave/broker-a.properties
  refbroker broker -c broker.conf -m     # print the important settings`,
		Args: nodeArgs,
		RunE: f.withLog(f.withPprof(f.runBroker)),
	}

	f.register(cmd, namesrvHelp)
	cmd.Flags().BoolVarP(&f.printImportant, "printImportantConfig", "m", false,
		"print the important settings with their values, and exit")
	cmd.Flags().BoolVar(&f.enableProxy, "enable-proxy", false, "run a proxy for gRPC clients in the same process")
	cmd.Flags().StringVar(&f.proxyConfigPath, "proxyConfigPath", "", "settings of that proxy, a `FILE` in JSON; -pc for short")
	return cmd
}

func (f *brokerFlags) runBroker(cmd *cobra.Command, log *slog.Logger) error {
	if f.enableProxy {
		withProxy := &proxyFlags{
			nodeFlags:        nodeFlags{namesrvAddr: f.namesrvAddr, logFlags: f.logFlags},
			configPath:       f.proxyConfigPath,
			mode:             proxy.Local,
			brokerConfigPath: f.configFile,
		}
		if !f.printAll && !f.printImportant {
			return f.runAs(cmd, "proxy", withProxy.runProxy)
		}

		cfg, err := withProxy.config(log)
		if err != nil {
			return err
		}

		f.configFile, f.namesrvAddr = localBrokerSettings(&cfg)
	}

	cfg, err := f.config(log)
	if err != nil {
		return err
	}

	switch {
	case f.printAll:
		_, err = io.WriteString(cmd.OutOrStdout(), conf.Format(nil, &cfg))
		return err
	case f.printImportant:
		_, err = io.WriteString(cmd.OutOrStdout(), conf.FormatOnly(importantKeys, &cfg))
		return err
	}

	b, err := startBroker(cmd.Context(), cfg, f.settingsSource(), log)
	if err != nil {
		return err
	}
	return f.serve(cmd, log, b, brokerBootLine(&cfg, b.Addr()))
}

// startBroker starts a broker, and adds advice to errors that the user can fix. If ctx ends before the store is
// recovered, the error is store.ErrStopped.
func startBroker(ctx context.Context, cfg broker.Config, where string, log *slog.Logger) (*broker.Broker, error) {
	b, err := broker.New(cfg, log)
	if err != nil {
		return nil, usagef("%w; fix it in %s", err, where)
	}
	if err := b.StartContext(ctx); err != nil {
		return nil, errors.Join(brokerStartError(err, where), b.Close())
	}
	return b, nil
}

// config returns the effective settings: Java's defaults, overridden by the file, then by the flags.
func (f *brokerFlags) config(log *slog.Logger) (broker.Config, error) {
	cfg := broker.DefaultConfig()
	file, err := f.load(log, &cfg)
	if err != nil {
		return cfg, err
	}

	cfg.File = file
	cfg.BrokerConfigPath = cmp.Or(f.configFile, cfg.BrokerConfigPath)
	cfg.NamesrvAddr = cmp.Or(f.namesrvAddr, cfg.NamesrvAddr)
	return cfg, nil
}

// settingsSource names the place where the user can correct a setting.
func (f *brokerFlags) settingsSource() string {
	return cmp.Or(f.configFile, "a file given with -c, or the flags")
}

func brokerStartError(err error, where string) error {
	switch {
	case errors.Is(err, store.ErrLocked):
		return usagef("the store is in use: %w; stop the other broker or set storePathRootDir in the file given with -c", err)
	case errors.Is(err, store.ErrConfig):
		return usagef("%w; fix it in %s", err, where)
	case errors.Is(err, vfs.ErrRepairable), errors.Is(err, broker.ErrTopology):
		return usagef("%w", err)
	case errors.Is(err, syscall.ENOTDIR), errors.Is(err, syscall.EISDIR), errors.Is(err, syscall.EEXIST),
		errors.Is(err, syscall.EROFS), errors.Is(err, fs.ErrNotExist):
		return usagef(
			"the store directory cannot be created: %w; remove what is in the way, or set storePathRootDir in the file given with -c", err)
	}

	return startError(err, "listenPort")
}

// bootLine is what mqbroker prints once it is ready.
func bootLine(node, namesrvAddr string) string {
	line := node + " boot success. serializeType=" + serializeType()
	if namesrvAddr != "" {
		line += " and name server is " + namesrvAddr
	}
	return line
}

func brokerBootLine(cfg *broker.Config, addr string) string {
	return bootLine(fmt.Sprintf("The broker[%s, %s]", cfg.BrokerName, addr), cfg.NamesrvAddr)
}

// importantKeys are the settings that mqbroker -m shows, without those that this broker lacks.
var importantKeys = []string{
	"namesrvAddr", "listenPort", "brokerIP1", "brokerName", "brokerClusterName", "brokerId", "brokerRole",
	"autoCreateTopicEnable", "autoCreateSubscriptionGroup", "msgTraceTopicName", "traceTopicEnable",
	"rejectTransactionMessage", "fetchNameSrvAddrByDnsLookup", "fetchNamesrvAddrByAddressServer",
	"transactionTimeOut", "transactionCheckMax", "transactionCheckInterval", "aclEnable",
	"storePathRootDir", "storePathCommitLog", "flushDiskType", "flushIntervalCommitLog", "flushCommitLogTimed",
	"commitIntervalCommitLog", "deleteWhen", "fileReservedTime", "deleteFileBatchMax", "cleanFileForciblyEnable",
	"maxTransferBytesOnMessageInMemory", "maxTransferCountOnMessageInMemory",
	"maxTransferBytesOnMessageInDisk", "maxTransferCountOnMessageInDisk", "accessMessageInMemoryMaxRatio",
	"messageIndexEnable", "haMasterAddress", "transientStorePoolEnable", "wakeFlushWhenPutMessage",
	"totalReplicas", "inSyncReplicas", "minInSyncReplicas", "allAckInSyncStateSet", "enableAutoInSyncReplicas",
}
