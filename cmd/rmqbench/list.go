package main

import (
	"github.com/spf13/cobra"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/target"
	"rmqbench/workloads/language"
)

type listEntry struct {
	Name        string `json:"name"`
	Description string `json:"description"`
}

func newList(s *state) *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:     "list",
		Aliases: []string{"workloads"},
		Short:   "List the built-in workloads and profiles",
		Long: "List the built-in workloads and profiles. NAME always means the built-in one, and NAME.yaml\n" +
			"means the file in the working directory if there is one.",
		Example: "  rmqbench list\n  rmqbench list --json",
		Args:    noArguments,
		RunE: func(*cobra.Command, []string) error {
			if asJSON {
				return s.printJSON(struct {
					Workloads []listEntry `json:"workloads"`
					Profiles  []listEntry `json:"profiles"`
				}{libraryWorkloads(), libraryProfiles()})
			}
			return s.printf("%s", listGroups())
		},
	}

	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// listGroups returns a table for each kind of built-in workload and profile.
func listGroups() i18n.Message {
	var load, faults, running, ofGo, ofJava, others i18n.Builder
	for _, e := range language.Library() {
		group := &load
		if e.HasFaults {
			group = &faults
		}
		group.Printf("  %s\t%s\n", e.Name, i18n.Phrase(e.Description))
	}

	for _, p := range profiles.Library() {
		group := &ofGo
		switch {
		case !p.StartsNodes():
			group = &running
		case p.System != target.RocketMQ:
			group = &others
		case p.Java.Version != "":
			group = &ofJava
		}

		group.Printf("  %s\t%s\n", p.Name, i18n.Phrase(p.Description))
	}

	return i18n.Join([]i18n.Message{
		i18n.Sprintf("Workloads:\n%s", i18n.Table(load.Message())),
		i18n.Sprintf("Workloads with faults:\n%s", i18n.Table(faults.Message())),
		i18n.Sprintf("Profiles of clusters that are already running:\n%s", i18n.Table(running.Message())),
		i18n.Sprintf("Profiles that start refbroker:\n%s", i18n.Table(ofGo.Message())),
		i18n.Sprintf("Profiles that start Apache RocketMQ:\n%s", i18n.Table(ofJava.Message())),
		i18n.Sprintf("Profiles that start other brokers:\n%s", i18n.Table(others.Message())),
	}, "\n")
}

func libraryWorkloads() []listEntry {
	var all []listEntry
	for _, e := range language.Library() {
		all = append(all, listEntry{e.Name, e.Description})
	}
	return all
}

func libraryProfiles() []listEntry {
	var all []listEntry
	for _, p := range profiles.Library() {
		all = append(all, listEntry{p.Name, p.Description})
	}
	return all
}
