package main

import (
	"cmp"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/language"
)

// This file has the other names of flags and commands. Scripts may use them, but the help does not list them.

var flagAliases = map[string]string{"profiles": "profile", "namespace": "kube-namespace", "slo": "threshold"}

func resolveFlagAlias(_ *pflag.FlagSet, name string) pflag.NormalizedName {
	return pflag.NormalizedName(cmp.Or(flagAliases[name], name))
}

// newImport is `init` for a workload of the OpenMessaging Benchmark, but prints the result.
func newImport(s *state) *cobra.Command {
	var opt language.Options
	cmd := &cobra.Command{
		Use:    "import FILE",
		Hidden: true,
		Args:   oneArgument(i18n.Sprintf("FILE, a workload of the OpenMessaging Benchmark")),
		RunE: func(_ *cobra.Command, args []string) error {
			text, err := language.Import(args[0], opt)
			if err != nil {
				return usageError(err)
			}
			return s.printf("%s", text)
		},
	}

	cmd.Flags().StringArrayVar(&opt.Set, "set", nil, "override one value, `path=value`; may be repeated")
	return cmd
}

// newSchema is `validate --schema`.
func newSchema(s *state) *cobra.Command {
	return &cobra.Command{
		Use:    "schema",
		Hidden: true,
		Args:   noArguments,
		RunE:   func(*cobra.Command, []string) error { return s.printf("%s", language.Schema) },
	}
}
