//go:build kubernetes && linux

package kubernetes

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

const (
	nodeVariable = "RMQBENCH_TEST_NODE" // makes the test binary the node's process 1
	apiSocket    = "api.sock"           // the only way from the host into the node's network
	pollTimeout  = 4 * time.Minute
)

// cluster is Kubernetes with one node, in network, pid, mount, UTS and IPC namespaces of its own. The tests stay outside,
// like a laptop: they reach the API server through a relay on loopback, and no pod, Service or cluster DNS.
type cluster struct {
	dir      string // configuration, logs and volumes
	programs programs
	node     *exec.Cmd
	stdin    io.Closer // of the node, which exits when it is closed, also by the death of this process
	api      *relay
}

// startCluster returns once pods can run. Call stop if the cluster is not nil, also after an error.
func startCluster(dir string, p programs) (*cluster, error) {
	c := &cluster{dir: dir, programs: p}
	token := rand.Text()
	err := errors.Join(c.writeConfiguration(token), c.writeCertificate(), c.writeKubeconfig("node.kubeconfig", apiAddress, token))
	if err != nil {
		return nil, err
	}
	if c.api, err = c.openRelay("admin.kubeconfig", token); err != nil {
		return nil, err
	}

	c.node = exec.Command("/proc/self/exe")
	c.node.Dir = dir
	c.node.Stderr = os.Stderr
	c.node.Env = []string{
		nodeVariable + "=1", "HOME=" + dir, "LD_LIBRARY_PATH=" + p.libraries(), "PATH=" + p.path() + ":/usr/sbin:/usr/bin:/sbin:/bin",
	}
	c.node.SysProcAttr = &syscall.SysProcAttr{
		Setsid:     true,
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID | syscall.CLONE_NEWNS | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC,
	}
	if c.stdin, err = c.node.StdinPipe(); err != nil {
		return nil, err
	}
	if err := c.node.Start(); err != nil {
		return nil, fmt.Errorf("cannot create namespaces (a container must be privileged): %w", err)
	}

	err = poll(func() error {
		_, err := output(c.kubectl("wait", "node/node", "--for=condition=Ready"))
		return err
	})
	if err != nil {
		return c, err
	}

	sandbox, err := sandboxImage(p)
	if err != nil {
		return c, err
	}
	return c, c.loadImage("localhost/sandbox:1", sandbox)
}

func (c *cluster) stop() error {
	c.api.close()
	return errors.Join(c.stdin.Close(), c.node.Wait())
}

func (c *cluster) file(name string) string { return filepath.Join(c.dir, name) }

// kubectl returns a command with the rights of the cluster's administrator.
func (c *cluster) kubectl(args ...string) *exec.Cmd {
	cmd := exec.Command(c.programs.file("conda/bin/kubectl"), args...)
	cmd.Dir = c.dir
	cmd.Env = []string{"HOME=" + c.dir, "KUBECONFIG=admin.kubeconfig"}
	return cmd
}

// openRelay opens a port on the host's loopback that leads to the API server, and writes a kubeconfig for it.
func (c *cluster) openRelay(kubeconfig, token string) (*relay, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	r := newRelay(listener, "unix", c.file(apiSocket))
	go r.serve()
	return r, c.writeKubeconfig(kubeconfig, listener.Addr().String(), token)
}

func (c *cluster) writeKubeconfig(name, address, token string) error {
	return os.WriteFile(c.file(name), fmt.Appendf(nil, `
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://%s", certificate-authority: %q}}]
users: [{name: test, user: {token: %q}}]
contexts: [{name: test, context: {cluster: test, user: test, namespace: %s}}]
current-context: test
`, address, c.file("tls.crt"), token, namespace), 0o600)
}

// writeConfiguration copies testdata/node into the cluster's directory and fills in its variables.
func (c *cluster) writeConfiguration(token string) error {
	files, err := filepath.Glob("testdata/node/*")
	if err != nil {
		return err
	}

	variables := strings.NewReplacer("$DIR", c.dir, "$PROGRAMS", string(c.programs), "$NODE_IP", nodeIP, "$TOKEN", token)
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		if err := os.WriteFile(c.file(filepath.Base(file)), []byte(variables.Replace(string(text))), 0o700); err != nil {
			return err
		}
	}

	return nil
}

// writeCertificate writes the API server's self-signed certificate. Its key also signs the tokens of service accounts.
func (c *cluster) writeCertificate() error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}

	template := &x509.Certificate{
		NotAfter: time.Now().Add(24 * time.Hour), IPAddresses: []net.IP{{127, 0, 0, 1}}, IsCA: true, BasicConstraintsValid: true,
	}
	template.Subject.CommonName = "kubernetes"
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return err
	}

	private, err := x509.MarshalECPrivateKey(key)
	return errors.Join(err,
		os.WriteFile(c.file("tls.crt"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), 0o600),
		os.WriteFile(c.file("tls.key"), pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: private}), 0o600))
}

// addVolumes creates n persistent volumes of the default storage class, in place of a provisioner.
func (c *cluster) addVolumes(n int) error {
	var manifests strings.Builder
	manifests.WriteString(`
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
`)

	for i := range n {
		dir := c.file(fmt.Sprint("volumes/", i))
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}

		fmt.Fprintf(&manifests, `---
apiVersion: v1
kind: PersistentVolume
metadata: {name: local-%d}
spec:
  storageClassName: local
  capacity: {storage: 1Ti}
  accessModes: [ReadWriteOnce]
  local: {path: %q}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
`, i, dir)
	}

	cmd := c.kubectl("create", "--filename", "-")
	cmd.Stdin = strings.NewReader(manifests.String())
	_, err := output(cmd)
	return err
}

// poll calls try until it succeeds, and returns its last error after pollTimeout.
func poll(try func() error) error {
	for deadline := time.Now().Add(pollTimeout); ; time.Sleep(time.Second) {
		if err := try(); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}
