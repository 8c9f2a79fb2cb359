package main

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"rmqbench/internal/setting"
	"rmqbench/profiles"
	"rmqbench/refbroker/cli"
	"rmqbench/workloads/language"
)

// completeSet completes one part of the path of --set at a time, and then its value.
func completeSet(cmd *cobra.Command, args []string, toComplete string) ([]cobra.Completion, cobra.ShellCompDirective) {
	workload := cmp.Or(cmp.Or(args...), quickWorkload)
	profile := cmp.Or(args...)
	if flag := cmd.Flag("profile"); flag != nil { // otherwise the argument is a profile
		profile, _, _ = strings.Cut(flag.Value.String(), ",")
	} else {
		workload = ""
	}

	if slices.ContainsFunc(addressKeys, cmd.Flags().Changed) {
		profile = profiles.ExternalName
	}

	all := profiles.SetCompletions(cmp.Or(profile, profiles.DefaultName))
	typed := setting.Parse(setting.SetFlag, toComplete)
	path := typed.Path
	hasValue := !typed.LacksEquals
	parent := path[:strings.LastIndex(path, ".")+1]
	directive := cobra.ShellCompDirectiveNoSpace
	if hasValue {
		parent, directive = path+"=", 0
	}

	parts := strings.FieldsFunc(parent, func(r rune) bool { return r == '.' || r == '=' })
	var keys, values []string
	if role, key, nested := strings.Cut(path, "."); nested && slices.Contains(all, role+".") {
		values = cli.Schema{}.Choices(role, key)
		for _, key := range (cli.Schema{}).Keys(role) {
			if profiles.CheckSetting(key) == nil {
				keys = append(keys, key+"=")
			}
		}
	} else if workload != "" && !strings.HasPrefix(path, "broker.") {
		keys, values = language.Completions(workload, parts)
	}

	if hasValue {
		keys = values
	}

	for _, key := range keys {
		all = append(all, parent+key)
	}

	all = slices.DeleteFunc(all, func(c string) bool {
		return !strings.HasPrefix(c, toComplete) || c == parent || (!hasValue && strings.Contains(c[:len(c)-1], "="))
	})

	slices.Sort(all)
	return slices.Compact(all), directive | cobra.ShellCompDirectiveNoFileComp
}
