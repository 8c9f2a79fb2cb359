package usage

import (
	"regexp"
	"strings"
)

// optionOfFlag has the words that replace each flag of rmqbench, with the value that belongs to it, in an error for a program.
var optionOfFlag = map[string]string{
	"--set":              "the setting",
	"--namesrv":          "the setting namesrv",
	"--endpoint":         "the setting endpoint",
	"--profile":          "Options.Profile",
	"--driver":           "Options.Driver",
	"--out":              "Options.Out",
	"--pprof":            "Options.Pprof",
	"--data":             "Options.Nodes.Data",
	"--allow-pod-faults": "Options.PodFaults",
	"--context":          "Options.PodFaults.Context",
	"--kube-namespace":   "Options.PodFaults.Namespace",
	"--generators":       "Options.Generators",
	"--on local":         "a local Fleet",
	"--on kubernetes":    "a Remote",
	"--listen":           "the Fleet on other machines",
	"--repeat":           "SeriesOptions.Repeat",
	"--resume":           "SeriesOptions.Resume",
	"--vary":             "Matrix.Vary",
	"--aa":               "a second series",
	"--threshold":        "the threshold",
	"--from-topic":       "Config.Topics",
}

// flagPattern matches a word that looks like a flag, and an address after it. Its groups are the character before the
// flag, the flag, and the address. A flag begins a word, so that a path or a name with two hyphens stays as it is.
// An equals sign counts as part of the flag, so that --context=NAME in a command of kubectl is none of ours.
var flagPattern = regexp.MustCompile("(^|[\\s(`'])(--on [a-z]+|--[a-z][a-z-]*=?)(?: (\\S+:\\w+))?")

// secretKeyVariable matches the environment variable for the secret key. rmqbench reads it, and package runner does not.
var secretKeyVariable = regexp.MustCompile(`(the environment variable )?\bRMQBENCH_SECRET_KEY\b`)

// WithoutFlags returns an error that wraps err, and whose text names the options of package runner where err names the
// flags of rmqbench. The flags of other programs, such as kubectl, stay. It returns nil if err is nil.
func WithoutFlags(err error) error {
	if err == nil {
		return nil
	}

	text := flagPattern.ReplaceAllStringFunc(err.Error(), replaceFlag)
	text = secretKeyVariable.ReplaceAllString(text, "Options.Credentials.SecretKey")
	if text == err.Error() {
		return err
	}
	return &rewordedError{text: text, cause: err}
}

// replaceFlag rewords one match of flagPattern.
func replaceFlag(match string) string {
	groups := flagPattern.FindStringSubmatch(match)
	flag, address := groups[2], groups[3]

	option, isOurs := optionOfFlag[flag]
	switch {
	case !isOurs:
		return match
	case address != "" && (flag == "--namesrv" || flag == "--endpoint"):
		return groups[1] + option + "=" + address
	}
	return strings.Replace(match, flag, option, 1)
}

type rewordedError struct {
	text  string
	cause error
}

func (e *rewordedError) Error() string { return e.text }
func (e *rewordedError) Unwrap() error { return e.cause }
