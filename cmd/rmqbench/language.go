package main

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
	"rmqbench/report/locale"
)

// setLanguage takes the value of --lang. It accepts both "zh" and "zh_CN.UTF-8".
func (s *state) setLanguage(name string) error {
	parsed, err := locale.ParseLanguage(name)
	s.lang = cmp.Or(parsed, s.lang)
	return err
}

// findLanguage sets the language before the flags are parsed, so that it applies to help and to errors in earlier flags.
// The parser reports a wrong value later.
func (s *state) findLanguage(args []string) {
	for i, arg := range args {
		if name, ok := strings.CutPrefix(arg, "--lang="); ok {
			_ = s.setLanguage(name)
		} else if arg == "--lang" && i+1 < len(args) {
			_ = s.setLanguage(args[i+1])
		} else if arg == "--" {
			return
		}
	}
}

// language returns the user's language: that of --lang, or else of the locale. Machine-readable output does
// not depend on it.
func (s *state) language() locale.Language {
	if s.lang != "" || s.getenv == nil {
		return s.lang
	}
	l, err := locale.ParseLanguage(cmp.Or(s.getenv("LC_ALL"), s.getenv("LC_MESSAGES"), s.getenv("LANG")))
	if err != nil { // C, POSIX, or a language without a translation
		return locale.English
	}
	return l
}

// translate translates a text that the catalog has as a whole; see i18n.Phrase.
func (s *state) translate(text string) string { return s.language().Text(i18n.Phrase(text)) }

// usageTexts are the words of cobra's usage template.
var usageTexts = []string{"Usage:", "Aliases:", "Examples:", "Available Commands:", "Additional Commands:",
	"Global Flags:", "Flags:",
	`Use "{{.CommandPath}} [command] --help" for more information about a command.`}

// translateHelp passes the help of a command and its subcommands to translate: descriptions by paragraph, the
// comments of examples, the flags, and cobra's own words.
func translateHelp(cmd *cobra.Command, translate func(string) string) {
	if !cmd.HasParent() {
		var pairs []string
		for _, text := range usageTexts {
			pairs = append(pairs, text, translate(text))
		}

		for _, g := range flagGroups {
			pairs = append(pairs, g.title, translate(g.title))
		}

		for _, g := range cmd.Groups() {
			g.Title = translate(g.Title)
		}

		cmd.SetUsageTemplate(strings.NewReplacer(pairs...).Replace(cmd.UsageTemplate()))
		cmd.InitDefaultHelpCmd()
	}

	paragraphs := strings.Split(cmd.Long, "\n\n")
	for i := range paragraphs {
		paragraphs[i] = translate(paragraphs[i])
	}

	cmd.Short = translate(cmd.Short)
	cmd.Long = strings.Join(paragraphs, "\n\n")
	cmd.Example = exampleComment.ReplaceAllStringFunc(cmd.Example, translate)
	cmd.InitDefaultHelpFlag()
	cmd.Flag("help").Usage = "show this help"

	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		f.Usage = translate(f.Usage)
		if !slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue) { // pflag would print it in English
			f.Usage += fmt.Sprintf(translate(" (default %s)"), f.DefValue)
			f.DefValue = map[string]string{"int": "0", "int64": "0", "float64": "0", "duration": "0"}[f.Value.Type()]
		}
	})

	for _, sub := range cmd.Commands() {
		translateHelp(sub, translate)
	}
}

var exampleComment = regexp.MustCompile(`# .*`)

// parserError returns an error of pflag as one that can be translated.
func parserError(err error) error {
	switch e := err.(type) {
	case *pflag.NotExistError:
		if e.GetSpecifiedShortnames() != "" {
			return i18n.Errorf("unknown flag: -%s", e.GetSpecifiedName()) // the rest may be a password
		}
		return i18n.Errorf("unknown flag: --%s", e.GetSpecifiedName())
	case *pflag.ValueRequiredError:
		return i18n.Errorf("--%s needs a value (if you gave a shell variable, check that it is set)", e.GetFlag().Name)
	case *pflag.InvalidSyntaxError:
		name, _, _ := strings.Cut(e.GetSpecifiedFlag(), "=")
		return i18n.Errorf("bad flag syntax: %s", name)
	case *pflag.InvalidValueError:
		if errors.Is(e, errNoSeparator) {
			return flagError(e.GetFlag().Name, secret.Concealed, errNoSeparator, i18n.None)
		}
		if want, ok := flagValues[e.GetFlag().Value.Type()]; ok {
			return flagError(e.GetFlag().Name, e.GetValue(), nil, want)
		}
		return flagError(e.GetFlag().Name, e.GetValue(), e.Unwrap(), i18n.None)
	}

	return err
}

// checkExclusiveFlags does cobra's check for MarkFlagsMutuallyExclusive, whose error is only an English text.
func checkExclusiveFlags(cmd *cobra.Command, _ []string) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		for _, other := range strings.Fields(strings.Join(f.Annotations["cobra_annotation_mutually_exclusive"], " ")) {
			if err == nil && other != f.Name && cmd.Flags().Changed(other) {
				err = usagef("--%s and --%s exclude each other", f.Name, other)
			}
		}
	})
	return err
}
