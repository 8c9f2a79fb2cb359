//go:build kubernetes && linux

package kubernetes

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"

	"golang.org/x/sys/unix"
)

// The node's network exists only in its namespace, so these cannot clash with anything on the host.
const (
	nodeIP     = "10.244.0.1"
	apiAddress = "127.0.0.1:6443"
)

// nodeCPUs is what the node claims to have, so that the manifests' CPU requests fit on any machine.
const nodeCPUs = 64

// daemons are the command lines of the cluster. Files are relative to the cluster's directory.
var daemons = []string{
	"etcd --data-dir /var/lib/etcd",
	"containerd --config containerd.toml",
	`kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address ` + nodeIP + `
		--tls-cert-file tls.crt --tls-private-key-file tls.key --token-auth-file tokens.csv --authorization-mode RBAC
		--service-account-key-file tls.key --service-account-signing-key-file tls.key
		--service-account-issuer https://kubernetes.default.svc --service-cluster-ip-range 10.96.0.0/16
		--enable-admission-plugins OwnerReferencesPermissionEnforcement --kubelet-preferred-address-types InternalIP`,
	`kube-controller-manager --kubeconfig node.kubeconfig --leader-elect=false --secure-port 0
		--service-account-private-key-file tls.key --root-ca-file tls.crt --flex-volume-plugin-dir /var/lib/flexvolume`,
	"kube-scheduler --kubeconfig node.kubeconfig --leader-elect=false --secure-port 0",
	"kubelet --kubeconfig node.kubeconfig --config kubelet.yaml --node-ip " + nodeIP,
	`kube-proxy --kubeconfig node.kubeconfig --proxy-mode nftables --cluster-cidr 10.244.0.0/16 --oom-score-adj 0
		--conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0`,
	"coredns -conf Corefile",
}

// kubeletSysctls are the settings that the kubelet writes unless it finds them. They belong to the host's kernel
// in every namespace, so the kubelet is shown plain files in their place.
var kubeletSysctls = map[string]string{
	"vm/overcommit_memory":      "1",
	"vm/panic_on_oom":           "0",
	"kernel/panic":              "10",
	"kernel/panic_on_oops":      "1",
	"kernel/keys/root_maxkeys":  "1000000",
	"kernel/keys/root_maxbytes": "25000000",
}

// runNode is process 1 of the cluster's namespaces. It returns when a daemon exits, and exits when its standard input
// is closed. Either way the kernel then ends every process of the cluster, and drops its mounts and links.
func runNode() error {
	if os.Getpid() != 1 {
		return fmt.Errorf("%s is set outside the cluster's namespaces", nodeVariable)
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	if err := isolate(); err != nil {
		return err
	}
	listener, err := net.Listen("unix", apiSocket)
	if err != nil {
		return err
	}
	go newRelay(listener, "tcp", apiAddress).serve()

	names := map[int]string{}
	for _, line := range daemons {
		args := strings.Fields(line)
		log, err := os.Create(args[0] + ".log")
		if err != nil {
			return err
		}

		cmd := exec.Command(args[0], args[1:]...)
		cmd.Stdout = log
		cmd.Stderr = log
		if err := cmd.Start(); err != nil {
			return err
		}

		names[cmd.Process.Pid] = args[0]

		if args[0] == "kube-apiserver" {
			// The others exit or back off for many seconds if they find no API server.
			ready := func() error {
				_, err := output(exec.Command("kubectl", "--kubeconfig", "node.kubeconfig", "get", "--raw", "/readyz"))
				return err
			}
			if err := poll(ready); err != nil {
				return err
			}
		}
	}
	for { // process 1 also inherits containerd's shims
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, 0, nil)
		if name, ok := names[pid]; ok && err == nil {
			return fmt.Errorf("%s exited with status %d", name, status.ExitStatus())
		}
	}
}

// isolate makes what is shared with the host read-only, and sets up the node's network.
func isolate() error {
	var script strings.Builder
	script.WriteString(`
		mount --make-rprivate /
		mount -t proc proc /proc
		for dir in /run /var/lib /var/log /sys/devices/system/cpu /sys/devices/system/node; do
			[ ! -d $dir ] || mount -t tmpfs -o mode=755 tmpfs $dir
		done
		mount --bind /proc/sys /proc/sys
		mount --bind /proc/sys/net /proc/sys/net
		mount -o remount,bind,ro /proc/sys
	`)

	for name, value := range kubeletSysctls {
		fmt.Fprintf(&script, "file=$(mktemp -p /run); echo %s > $file; mount --bind $file /proc/sys/%s\n", value, name)
	}

	fmt.Fprintf(&script, `
		cd /sys/devices/system/cpu
		for i in $(seq 0 %[1]d); do mkdir cpu$i; done
		echo 0-%[1]d > online
		mount --make-rshared /
		hostname node
		ip link set lo up
		ip link add cni0 address 02:00:00:00:00:01 type bridge
		ip address add %[2]s/16 dev cni0
		ip link set cni0 up
		ip route add default dev cni0
	`, nodeCPUs-1, nodeIP)

	if _, err := output(exec.Command("sh", "-ec", script.String())); err != nil {
		return err
	}

	// This includes the cgroups, however the host has mounted them.
	return unix.MountSetattr(unix.AT_FDCWD, "/sys", unix.AT_RECURSIVE, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY})
}
