//go:build kubernetes && linux

package kubernetes

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

var (
	condaPackages = []string{"kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "etcd=3.4.16", "coredns=1.8.4"}

	// These are unpacked and not installed, because installing containerd would start it on the host.
	// The libraries are those of runc and nft that a minimal Debian 12 lacks.
	debianPackages = []string{
		"containerd", "runc", "containernetworking-plugins", "busybox-static", "nftables",
		"libseccomp2", "libnftables1", "libnftnl11", "libmnl0", "libjansson4", "libxtables12", "libedit2", "libbsd0",
	}
)

// programs is the directory with Kubernetes and its container runtime.
type programs string

// installPrograms returns the programs in the user's cache, and downloads them (about 900 MB on disk) if they are missing.
func installPrograms() (programs, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}

	sum := sha256.Sum256(fmt.Append(nil, condaPackages, debianPackages))
	dir := filepath.Join(cache, "rmqbench", fmt.Sprintf("kubernetes-%x", sum[:4]))
	complete := filepath.Join(dir, "complete")
	debian := filepath.Join(dir, "debian")
	if _, err := os.Stat(complete); err == nil {
		return programs(dir), nil
	}

	for _, name := range []string{"micromamba", "apt-get", "dpkg-deb"} {
		if _, err := exec.LookPath(name); err != nil {
			return "", fmt.Errorf("%s is needed to download Kubernetes from conda-forge and containerd from Debian: %w", name, err)
		}
	}

	fmt.Println("downloading Kubernetes into", dir)
	if err := os.RemoveAll(dir); err != nil {
		return "", err
	}
	if err := os.MkdirAll(debian, 0o755); err != nil {
		return "", err
	}

	create := []string{"create", "--yes", "--prefix", filepath.Join(dir, "conda"), "--override-channels", "--channel", "conda-forge"}
	if _, err := output(exec.Command("micromamba", slices.Concat(create, condaPackages)...)); err != nil {
		return "", err
	}

	const unpack = `apt-get download "$@" && for deb in *.deb; do dpkg-deb --extract "$deb" . && rm "$deb" || exit; done`
	download := exec.Command("sh", slices.Concat([]string{"-c", unpack, "sh"}, debianPackages)...)
	download.Dir = debian
	if _, err := output(download); err != nil {
		return "", fmt.Errorf("%w\nif a package was not found, run apt-get update", err)
	}

	return programs(dir), os.WriteFile(complete, nil, 0o644)
}

// path returns the directories of the programs, as a value for PATH.
func (p programs) path() string { return p.list("conda/bin", "debian/usr/bin", "debian/usr/sbin") }

// libraries returns a value for LD_LIBRARY_PATH.
func (p programs) libraries() string {
	found, _ := filepath.Glob(filepath.Join(string(p), "debian/usr/lib/*-linux-gnu")) // the pattern is valid
	return strings.Join(found, ":")
}

func (p programs) file(name string) string { return filepath.Join(string(p), name) }

func (p programs) list(dirs ...string) string {
	for i, dir := range dirs {
		dirs[i] = p.file(dir)
	}
	return strings.Join(dirs, ":")
}

// output runs cmd and returns its standard output. The error includes its standard error.
func output(cmd *exec.Cmd) (string, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, &stderr)
	}
	return string(out), err
}
