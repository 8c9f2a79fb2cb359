package main

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/protocol"
)

// flag describes an option of a command: -t NAME or --topic NAME. Java's tool has short names of several
// letters, such as -bn, so parsing follows its library, commons-cli, instead of package flag.
type flag struct {
	short, long string
	usage       string
	kind        flagKind
}

type flags []flag

// flagKind is a set of constraints on a flag. Without any, the flag is optional and takes a string. The string
// must not be empty, so that a script with an unset variable cannot delete everything instead of one item.
type flagKind uint16

const (
	required   flagKind = 1 << iota // must be given
	oneOf                           // exactly one of the flags with this kind must be given
	anyOf                           // at least one of the flags with this kind must be given
	noValue                         // a switch
	int64Value                      // a 64-bit integer
	int32Value                      // a 32-bit integer
	boolValue                       // true or false
	timeValue                       // a time; see parseTime
	allowEmpty                      // the value may be empty
)

// commonFlags are the flags that every command takes.
var commonFlags = flags{
	{"h", "help", "print this", noValue},
	{"n", "namesrvAddr", "`HOST:PORT` of the name servers, separated by semicolons; default: NAMESRV_ADDR of the environment", 0},
}

// Flags that select the target brokers; see invocation.targetBrokers.
var (
	brokerOrMastersFlags = flags{
		{"b", "brokerAddr", "`HOST:PORT` of one broker", oneOf},
		{"c", "clusterName", "the masters of this cluster", oneOf},
	}
	brokerOrAllFlags = flags{
		{"b", "brokerAddr", "`HOST:PORT` of one broker", oneOf},
		{"c", "clusterName", "all brokers of this cluster", oneOf},
	}
	// With brokerOrClusterFlags both may be given; -b takes precedence.
	brokerOrClusterFlags = flags{
		{"b", "brokerAddr", "`HOST:PORT` of one broker", anyOf},
		{"c", "clusterName", "the brokers of this cluster, if -b is not given", anyOf},
	}
)

// settingFlags are the flags of commands that change a setting.
var settingFlags = flags{
	{"k", "key", "name of the setting", required},
	{"v", "value", "its new value", required | allowEmpty},
}

// options has the values of the flags that were given, by short name.
type options map[string]string

func (g options) has(short string) bool {
	_, ok := g[short]
	return ok
}

// parse parses the arguments of a command. With an error it also returns the options before it. As in Java's
// tool, the first of repeated flags counts and stray words are ignored: people write `topicList -c CLUSTER`,
// although -c takes no value.
func (f flags) parse(args []string) (options, error) {
	all := slices.Concat(f, commonFlags)
	g := options{}
	last := ""
	for len(args) > 0 {
		arg := args[0]
		args = args[1:]

		switch {
		case looksLikeFlag(arg):
		case strings.HasSuffix(last, ","): // the rest of a list would be ignored silently
			return g, usagef("%s %s: remove the space, or put the list in quotes", last, arg)
		default:
			continue
		}

		fl, value, hasValue, err := all.match(arg)
		if err != nil {
			return g, err
		}

		if fl.kind&noValue == 0 && !hasValue {
			if len(args) == 0 || all.isFlag(args[0]) {
				return g, usagef("-%s needs a value", fl.short)
			}
			value, args = args[0], args[1:]
		}

		value = protocol.Trim(value)
		last = value

		switch want, ok := fl.checkValue(value); {
		case value == "" && fl.kind&(noValue|allowEmpty) == 0:
			return g, usagef("-%s needs a value", fl.short)
		case !ok:
			return g, usagef("-%s %s: want %s", fl.short, value, want)
		}

		if !g.has(fl.short) {
			g[fl.short] = value
		}
	}

	return g, f.checkRequired(g)
}

func looksLikeFlag(arg string) bool {
	return strings.HasPrefix(arg, "-") && strings.Trim(arg, "-") != ""
}

// isFlag reports whether an argument is a flag. All others are values, even if they
// begin with a dash: -1, or the -message.type that removes an attribute of a topic.
func (f flags) isFlag(arg string) bool {
	if !looksLikeFlag(arg) {
		return false
	}
	_, _, _, err := f.match(arg)
	return err == nil
}

// match finds the flag for an argument: -t, -tVALUE, -t=VALUE, --topic, --topic=VALUE, -topic, or an
// unambiguous prefix of a long name.
func (f flags) match(arg string) (fl flag, value string, hasValue bool, err error) {
	long := strings.HasPrefix(arg, "--")
	name, value, hasValue := strings.Cut(strings.TrimPrefix(arg[1:], "-"), "=")
	var prefixed []string
	for _, one := range f {
		if one.long == name || (one.short == name && !long) {
			return one, value, hasValue, nil
		}
		if strings.HasPrefix(one.long, name) && (long || len(name) > 1) {
			fl = one
			prefixed = append(prefixed, "--"+one.long)
		}
	}

	switch len(prefixed) {
	case 0:
		return f.matchAttached(arg)
	case 1:
		return fl, value, hasValue, nil
	}

	return fl, "", false, usagef("%s may mean %s", arg, strings.Join(prefixed, " or "))
}

// matchAttached finds the flag of an argument -tVALUE.
func (f flags) matchAttached(arg string) (fl flag, value string, hasValue bool, err error) {
	for _, fl := range f {
		if fl.short == arg[1:2] && fl.kind&noValue == 0 {
			return fl, arg[2:], true, nil
		}
	}
	return fl, "", false, usagef("there is no flag %s", arg)
}

// checkValue reports whether the flag accepts a value, and describes the values that it accepts.
func (fl *flag) checkValue(value string) (want string, ok bool) {
	switch {
	case fl.kind&noValue != 0:
		return "no value", value == ""
	case fl.kind&int64Value != 0:
		_, err := strconv.ParseInt(value, 10, 64)
		return "a whole number", err == nil
	case fl.kind&int32Value != 0:
		_, err := strconv.ParseInt(value, 10, 32)
		return "a whole number of 32 bits", err == nil
	case fl.kind&boolValue != 0:
		return "true or false", strings.EqualFold(value, "true") || strings.EqualFold(value, "false")
	case fl.kind&timeValue != 0:
		_, ok := parseTime(value)
		return "now, ms since 1970, or yyyy-MM-dd#HH:mm:ss:SSS", ok
	}

	return "any text", true
}

// checkRequired returns an error if required flags are missing.
func (f flags) checkRequired(g options) error {
	choice := map[flagKind][]string{}
	chosen := map[flagKind]int{}
	for _, fl := range f {
		if fl.kind&required != 0 && !g.has(fl.short) {
			return usagef("-%s is missing: %s", fl.short, fl.usage)
		}
		kind := fl.kind & (oneOf | anyOf)
		choice[kind] = append(choice[kind], "-"+fl.short)
		if g.has(fl.short) {
			chosen[kind]++
		}
	}

	switch {
	case len(choice[oneOf]) > 0 && chosen[oneOf] != 1:
		return usagef("give one of %s", strings.Join(choice[oneOf], " and "))
	case len(choice[anyOf]) > 0 && chosen[anyOf] == 0:
		return usagef("give %s", strings.Join(choice[anyOf], " or "))
	}

	return nil
}

func (c *command) printHelp(out io.Writer) {
	fmt.Fprintf(out, "mqadmin %s: %s\n\n", c.name, c.summary)

	for _, fl := range slices.Concat(c.flags, commonFlags) {
		about := strings.ReplaceAll(fl.usage, "`", "")
		switch {
		case fl.kind&required != 0:
			about += " (required)"
		case fl.kind&oneOf != 0:
			about += " (exactly one of these flags)"
		case fl.kind&anyOf != 0:
			about += " (at least one of these flags)"
		}

		fmt.Fprintf(out, "  -%-4s --%-28s %s\n", fl.short+",", fl.long, about)
	}
}

// split returns the non-empty parts of text between any of the separators.
func split(text, separators string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(separators, r) })
}

// checkChoices returns an error if a comma-separated flag has an item that is not in known. Java's brokers
// would ignore such an item and report success.
func (c *invocation) checkChoices(short string, known ...string) error {
	for _, word := range c.commaList(short) {
		if !slices.ContainsFunc(known, func(k string) bool { return strings.EqualFold(k, word) }) {
			return usagef("-%s %s: want %s", short, word, strings.Join(known, ", "))
		}
	}
	return nil
}

// commaList returns the items of a comma-separated flag.
func (c *invocation) commaList(short string) []string {
	var all []string
	for item := range strings.SplitSeq(c.options[short], ",") {
		if item != "" {
			all = append(all, protocol.Trim(item))
		}
	}
	return all
}

// valueOr returns the value of a flag, or a default if the flag is not given.
func (g options) valueOr(short, def string) string {
	if v, ok := g[short]; ok {
		return v
	}
	return def
}

func (g options) int64(short string, def int64) int64 {
	if n, err := strconv.ParseInt(g[short], 10, 64); err == nil {
		return n
	}
	return def
}

func (g options) int32(short string, def int32) int32 { return int32(g.int64(short, int64(def))) }

// timestamp returns the value of a flag that takes a time, in ms since 1970.
func (g options) timestamp(short string) int64 {
	ms, _ := parseTime(g[short])
	return ms
}

func (g options) bool(short string, def bool) bool {
	if v, ok := g[short]; ok {
		return strings.EqualFold(v, "true")
	}
	return def
}

// parseTime parses the time formats of Java's tool, in the local time zone.
func parseTime(text string) (ms int64, ok bool) {
	if text == "now" {
		return time.Now().UnixMilli(), true
	}
	if ms, err := strconv.ParseInt(text, 10, 64); err == nil {
		return ms, true
	}

	var year, month, day, hour, minute, second, milli int
	_, err := fmt.Sscanf(text, "%d-%d-%d#%d:%d:%d:%d", &year, &month, &day, &hour, &minute, &second, &milli)
	return time.Date(year, time.Month(month), day, hour, minute, second, milli*int(time.Millisecond),
		time.Local).UnixMilli(), err == nil
}
