//go:build kubernetes && linux

package kubernetes

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing/fstest"
)

// image is a container image of one layer.
type image struct {
	files  fs.FS
	config imageConfig
}

// imageConfig has the fields of the OCI image configuration that the Dockerfile sets.
type imageConfig struct {
	User, WorkingDir string
	Env, Entrypoint  []string
}

// buildImage does what Docker does with deploy/Dockerfile, with the host's Go and certificates in place of the build
// stage's. That stage fills dir, where it says /image. An instruction that is not understood here is an error.
func buildImage(dir string) (image, error) {
	text, err := os.ReadFile(filepath.Join(repository, "deploy/Dockerfile"))
	if err != nil {
		return image{}, err
	}

	im := image{}
	final := false
	for line := range strings.Lines(strings.ReplaceAll(string(text), "\\\n", "")) {
		instruction, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch {
		case instruction == "FROM":
			final = rest == "scratch"
		case !final && instruction == "RUN":
			script := regexp.MustCompile(`--mount=\S+`).ReplaceAllString(rest, "")
			cmd := exec.Command("sh", "-c", strings.ReplaceAll(script, " /image/", ` "$IMAGE"/`))
			cmd.Dir = repository
			cmd.Env = append(os.Environ(), "IMAGE="+dir, "TARGETARCH="+runtime.GOARCH)
			_, err = output(cmd)
		case !final || instruction == "" || instruction == "#":
		case instruction == "COPY" && rest == "--from=build /image /":
			im.files = os.DirFS(dir)
		case instruction == "ENV":
			im.config.Env = append(im.config.Env, strings.Fields(rest)...)
		case instruction == "USER":
			im.config.User = rest
		case instruction == "WORKDIR":
			im.config.WorkingDir = rest
		case instruction == "ENTRYPOINT":
			err = json.Unmarshal([]byte(rest), &im.config.Entrypoint)
		default:
			err = errors.New("this test cannot carry out the instruction")
		}
		if err != nil {
			return image{}, fmt.Errorf("deploy/Dockerfile: %s %s: %w", instruction, rest, err)
		}
	}

	return im, nil
}

// archive returns the image in the format of `docker save`.
func (im image) archive(name string) ([]byte, error) {
	layer, err := tarOf(im.files)
	if err != nil {
		return nil, err
	}

	config, err := json.Marshal(map[string]any{
		"os": "linux", "architecture": runtime.GOARCH, "config": im.config,
		"rootfs": map[string]any{"type": "layers", "diff_ids": []string{fmt.Sprintf("sha256:%x", sha256.Sum256(layer))}},
	})
	if err != nil {
		return nil, err
	}

	manifest := fmt.Appendf(nil, `[{"Config": "config.json", "RepoTags": [%q], "Layers": ["layer.tar"]}]`, name)
	return tarOf(fstest.MapFS{"layer.tar": {Data: layer}, "config.json": {Data: config}, "manifest.json": {Data: manifest}})
}

func tarOf(files fs.FS) ([]byte, error) {
	var buffer bytes.Buffer
	w := tar.NewWriter(&buffer)
	err := errors.Join(w.AddFS(files), w.Close())
	return buffer.Bytes(), err
}

// loadImage puts an image on the node, as if it had been pulled.
func (c *cluster) loadImage(name string, im image) error {
	archive, err := im.archive(name)
	if err != nil {
		return err
	}
	cmd := c.ctr("images", "import", "-")
	cmd.Stdin = bytes.NewReader(archive)
	_, err = output(cmd)
	return err
}

// ctr returns a command of containerd's client.
func (c *cluster) ctr(args ...string) *exec.Cmd {
	args = append([]string{"--address", c.file("containerd.sock"), "--namespace", "k8s.io"}, args...)
	return exec.Command(c.programs.file("debian/usr/bin/ctr"), args...)
}

// sandboxImage holds a pod's namespaces, like Kubernetes' own "pause".
func sandboxImage(p programs) (image, error) {
	busybox, err := os.ReadFile(p.file("debian/bin/busybox"))
	return image{
		files:  fstest.MapFS{"bin/sleep": {Data: busybox, Mode: 0o755}},
		config: imageConfig{Entrypoint: []string{"/bin/sleep", "inf"}},
	}, err
}
