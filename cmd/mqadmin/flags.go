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

// flag is one that a command takes: -t NAME or --topic NAME. Java's tool has some of
// several letters after a single dash, such as -bn, so that this is the grammar of
// its parser (commons-cli) and not that of package flag.
type flag struct {
	short, long string
	about       string
	form        form
}

type flags []flag

// form says how a flag is used. A flag without a form takes a text and is optional. The
// text must not be empty: a script with an unset variable must not delete everything
// instead of one thing.
type form uint16

const (
	required form = 1 << iota // has to be given
	either                    // of those marked so exactly one has to be given
	some                      // of those marked so at least one has to be given
	toggle                    // takes no value
	number                    // takes a whole number
	count                     // takes a whole number of 32 bits
	yesNo                     // takes true or false
	moment                    // takes a time, as parseTime does
	blank                     // takes an empty text, too
)

// common are the flags that every command takes.
var common = flags{
	{"h", "help", "print this", toggle},
	{"n", "namesrvAddr", "`HOST:PORT` of the name servers, with a semicolon between them; default: NAMESRV_ADDR of the environment", 0},
}

// The brokers that a command goes to; see call.chosen.
var (
	oneOrMasters = flags{
		{"b", "brokerAddr", "`HOST:PORT` of one broker", either},
		{"c", "clusterName", "the masters of this cluster", either},
	}
	oneOrAll = flags{
		{"b", "brokerAddr", "`HOST:PORT` of one broker", either},
		{"c", "clusterName", "all brokers of this cluster", either},
	}
	// oneOrCluster are the flags of commands that accept both; -b then wins.
	oneOrCluster = flags{
		{"b", "brokerAddr", "`HOST:PORT` of one broker", some},
		{"c", "clusterName", "the brokers of this cluster, if -b is not given", some},
	}
)

// setting are the flags of commands that change a setting.
var setting = flags{
	{"k", "key", "name of the setting", required},
	{"v", "value", "its new value", required | blank},
}

// given are the flags of a call, by their short names.
type given map[string]string

func (g given) has(short string) bool {
	_, ok := g[short]
	return ok
}

// parse reads the arguments of a command. With an error, it returns what it had read
// until then. As in Java's tool, the first of repeated flags counts, and words that
// belong to no flag are ignored: people write `topicList -c CLUSTER`, where -c takes no
// value.
func (f flags) parse(args []string) (given, error) {
	all, g, last := slices.Concat(f, common), given{}, ""
	for len(args) > 0 {
		arg := args[0]
		args = args[1:]
		switch {
		case looksLikeFlag(arg):
		case strings.HasSuffix(last, ","): // half of a list would be ignored
			return g, usagef("%s %s: write it without the blank, or in quotes", last, arg)
		default:
			continue
		}
		fl, value, hasValue, err := all.match(arg)
		if err != nil {
			return g, err
		}
		if fl.form&toggle == 0 && !hasValue {
			if len(args) == 0 || all.knows(args[0]) {
				return g, usagef("-%s needs a value", fl.short)
			}
			value, args = args[0], args[1:]
		}
		value = protocol.Trim(value)
		last = value
		switch {
		case value == "" && fl.form&(toggle|blank) == 0:
			return g, usagef("-%s needs a value", fl.short)
		case !fl.takes(value):
			return g, usagef("-%s %s: want %s", fl.short, value, fl.wants())
		}
		if !g.has(fl.short) {
			g[fl.short] = value
		}
	}
	return g, f.complete(g)
}

func looksLikeFlag(arg string) bool {
	return strings.HasPrefix(arg, "-") && strings.Trim(arg, "-") != ""
}

// knows reports whether an argument is a flag. All others are values, even if they
// begin with a dash: -1, or the -message.type that removes an attribute of a topic.
func (f flags) knows(arg string) bool {
	if !looksLikeFlag(arg) {
		return false
	}
	_, _, _, err := f.match(arg)
	return err == nil
}

// match finds the flag that an argument names: -t, -tVALUE, -t=VALUE, --topic,
// --topic=VALUE, -topic, or as much of a long name as no other one begins with.
func (f flags) match(arg string) (fl flag, value string, hasValue bool, err error) {
	long := strings.HasPrefix(arg, "--")
	name, value, hasValue := strings.Cut(strings.TrimPrefix(arg[1:], "-"), "=")
	var begun []string
	for _, one := range f {
		if one.long == name || one.short == name && !long {
			return one, value, hasValue, nil
		}
		if strings.HasPrefix(one.long, name) && (long || len(name) > 1) {
			fl, begun = one, append(begun, "--"+one.long)
		}
	}
	switch len(begun) {
	case 0:
		return f.glued(arg)
	case 1:
		return fl, value, hasValue, nil
	}
	return fl, "", false, usagef("%s may mean %s", arg, strings.Join(begun, " or "))
}

// glued finds the flag of an argument -tVALUE.
func (f flags) glued(arg string) (fl flag, value string, hasValue bool, err error) {
	for _, fl := range f {
		if fl.short == arg[1:2] && fl.form&toggle == 0 {
			return fl, arg[2:], true, nil
		}
	}
	return fl, "", false, usagef("there is no flag %s", arg)
}

func (fl *flag) takes(value string) bool {
	switch {
	case fl.form&toggle != 0:
		return value == ""
	case fl.form&number != 0:
		_, err := strconv.ParseInt(value, 10, 64)
		return err == nil
	case fl.form&count != 0:
		_, err := strconv.ParseInt(value, 10, 32)
		return err == nil
	case fl.form&yesNo != 0:
		return strings.EqualFold(value, "true") || strings.EqualFold(value, "false")
	case fl.form&moment != 0:
		_, ok := parseTime(value)
		return ok
	}
	return true
}

func (fl *flag) wants() string {
	switch {
	case fl.form&toggle != 0:
		return "no value"
	case fl.form&number != 0:
		return "a whole number"
	case fl.form&count != 0:
		return "a whole number of 32 bits"
	case fl.form&moment != 0:
		return "now, ms since 1970, or yyyy-MM-dd#HH:mm:ss:SSS"
	}
	return "true or false"
}

// complete returns an error if required flags are missing.
func (f flags) complete(g given) error {
	choice, chosen := map[form][]string{}, map[form]int{}
	for _, fl := range f {
		if fl.form&required != 0 && !g.has(fl.short) {
			return usagef("-%s is missing: %s", fl.short, fl.about)
		}
		kind := fl.form & (either | some)
		choice[kind] = append(choice[kind], "-"+fl.short)
		if g.has(fl.short) {
			chosen[kind]++
		}
	}
	switch {
	case len(choice[either]) > 0 && chosen[either] != 1:
		return usagef("give one of %s", strings.Join(choice[either], " and "))
	case len(choice[some]) > 0 && chosen[some] == 0:
		return usagef("give %s", strings.Join(choice[some], " or "))
	}
	return nil
}

func (c *command) printHelp(out io.Writer) {
	fmt.Fprintf(out, "mqadmin %s: %s\n\n", c.name, c.about)
	for _, fl := range slices.Concat(c.flags, common) {
		about := strings.ReplaceAll(fl.about, "`", "")
		switch {
		case fl.form&required != 0:
			about += " (required)"
		case fl.form&either != 0:
			about += " (one of those marked so)"
		case fl.form&some != 0:
			about += " (at least one of those marked so)"
		}
		fmt.Fprintf(out, "  -%-4s --%-28s %s\n", fl.short+",", fl.long, about)
	}
}

// split returns the non-empty parts of text between any of the separators.
func split(text, separators string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(separators, r) })
}

// words returns an error if a flag has others than these, with commas between them. Java's brokers
// ignore those, and say that they did what they were told.
func (c *call) words(short string, known ...string) error {
	for _, word := range c.list(short) {
		if !slices.ContainsFunc(known, func(k string) bool { return strings.EqualFold(k, word) }) {
			return usagef("-%s %s: want %s", short, word, strings.Join(known, ", "))
		}
	}
	return nil
}

// list returns the items of a flag that takes several, with commas between them.
func (c *call) list(short string) []string {
	var all []string
	for item := range strings.SplitSeq(c.given[short], ",") {
		if item != "" {
			all = append(all, protocol.Trim(item))
		}
	}
	return all
}

// or returns the value of a flag, or a default if the flag is not given.
func (g given) or(short, def string) string {
	if v, ok := g[short]; ok {
		return v
	}
	return def
}

// number returns the value of a flag that takes a number.
func (g given) number(short string, def int64) int64 {
	if n, err := strconv.ParseInt(g[short], 10, 64); err == nil {
		return n
	}
	return def
}

// int32 returns the value of a flag that takes a 32-bit number.
func (g given) int32(short string, def int32) int32 { return int32(g.number(short, int64(def))) }

// moment returns the value of a flag that takes a time, in ms since 1970.
func (g given) moment(short string) int64 {
	ms, _ := parseTime(g[short])
	return ms
}

// yes returns the value of a flag that takes true or false.
func (g given) yes(short string, def bool) bool {
	if v, ok := g[short]; ok {
		return strings.EqualFold(v, "true")
	}
	return def
}

// parseTime reads a moment as Java's tool takes it, in local time.
func parseTime(text string) (ms int64, ok bool) {
	if text == "now" {
		return time.Now().UnixMilli(), true
	}
	if ms, err := strconv.ParseInt(text, 10, 64); err == nil {
		return ms, true
	}
	var year, month, day, hour, minute, second, milli int
	_, err := fmt.Sscanf(text, "%d-%d-%d#%d:%d:%d:%d", &year, &month, &day, &hour, &minute, &second, &milli)
	return time.Date(year, time.Month(month), day, hour, minute, second, milli*int(time.Millisecond), time.Local).UnixMilli(), err == nil
}
