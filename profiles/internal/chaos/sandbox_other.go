//go:build !linux || portable

package chaos

import (
	"net"
	"syscall"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
)

var errNeedsLinux = i18n.Errorf(
	"network and disk faults and power cuts need Linux; kill, stop, restart, freeze and corrupt work here")

// Unsupported returns in one sentence why this machine cannot inject a fault, or nothing if it can.
func Unsupported(a faults.Action) i18n.Message {
	if a.Kind() == faults.Link || a.Kind() == faults.Disk || a == faults.PowerCut {
		return i18n.Sprintf("%s", errNeedsLinux)
	}
	return i18n.Message{}
}

// NewSandbox fails, because sandboxes need Linux. The rest of this file is therefore never called.
func NewSandbox(Options) (*Sandbox, error) { return nil, errNeedsLinux }

func (*Sandbox) isListening(int) (bool, error) { return false, errNeedsLinux }

func (*Sandbox) dial(int) (*net.TCPConn, error) { return nil, errNeedsLinux }

type privateDisk struct{}

func (*privateDisk) sync() error     { return errNeedsLinux }
func (*privateDisk) shutDown() error { return errNeedsLinux }
func (*privateDisk) remount() error  { return errNeedsLinux }
func (*privateDisk) close() error    { return errNeedsLinux }

func allocateFreeSpace(string, float64) error { return errNeedsLinux }

func setPacketLoss(syscall.Conn, float64) {}
