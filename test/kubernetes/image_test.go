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
	"slices"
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

// defaultTarget names the last stage of the Dockerfile.
const defaultTarget = ""

// buildImage does what Docker does with stages of deploy/Dockerfile, of which the last one is the image. The others run on the
// host, with its Go, Maven and certificates, and fill dir/image where they say /image. An instruction that is not understood
// here is an error.
func buildImage(dir string, stages ...string) (image, error) {
	text, err := os.ReadFile(filepath.Join(repository, "deploy/Dockerfile"))
	if err != nil {
		return image{}, err
	}

	target := stages[len(stages)-1]
	b := builder{dir: dir, root: filepath.Join(dir, "root-"+target)}
	stage := "none"
	for line := range strings.Lines(strings.ReplaceAll(string(text), "\\\n", "")) {
		instruction, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		if instruction == "FROM" {
			_, stage, _ = strings.Cut(rest, " AS ")
		}

		switch {
		case instruction == "" || instruction == "#":
		case stage == target:
			err = b.apply(instruction, rest)
		case slices.Contains(stages, stage) && instruction == "RUN":
			err = b.run(rest)
		}
		if err != nil {
			return image{}, fmt.Errorf("deploy/Dockerfile: %s %s: %w", instruction, rest, err)
		}
	}

	return image{files: os.DirFS(b.root), config: b.config}, nil
}

// builder collects the files of an image in root.
type builder struct {
	dir, root string
	config    imageConfig
}

// run carries out a RUN instruction on the host, with the programs that earlier stages have built.
func (b *builder) run(arguments string) error {
	script := regexp.MustCompile(`--mount=\S+`).ReplaceAllString(arguments, "")
	cmd := exec.Command("sh", "-c", strings.ReplaceAll(script, "/image/", `"$IMAGE"/`))
	cmd.Dir = repository
	cmd.Env = append(os.Environ(), "IMAGE="+filepath.Join(b.dir, "image"), "TARGETARCH="+runtime.GOARCH, "ROCKETMQ_HOME=",
		"PATH="+filepath.Join(b.dir, "image/usr/local/bin")+":"+os.Getenv("PATH"))

	_, err := output(cmd)
	return err
}

// apply carries out an instruction of the image's own stage. Its files all belong to root.
func (b *builder) apply(instruction, arguments string) error {
	fields := strings.Fields(arguments)
	switch {
	case instruction == "FROM" && fields[0] == "scratch":
	case instruction == "FROM" && strings.HasPrefix(fields[0], "eclipse-temurin:"):
		return b.copyHostJDK()
	case instruction == "COPY" && strings.HasPrefix(fields[0], "--from="):
		from := fields[len(fields)-2]
		to := fields[len(fields)-1]
		return os.CopyFS(filepath.Join(b.root, to), os.DirFS(filepath.Join(b.dir, from)))
	case instruction == "ENV":
		b.config.Env = append(b.config.Env, fields...)
	case instruction == "USER":
		b.config.User = arguments
	case instruction == "WORKDIR":
		b.config.WorkingDir = arguments
	case instruction == "ENTRYPOINT":
		return json.Unmarshal([]byte(arguments), &b.config.Entrypoint)
	default:
		return errors.New("this test cannot carry out the instruction")
	}

	return nil
}

// copyHostJDK stands in for Temurin's image: the host's JDK, in the same place, with the system libraries that it loads.
func (b *builder) copyHostJDK() error {
	const home = "/opt/java/openjdk"
	b.config.Env = append(b.config.Env, "JAVA_HOME="+home, "PATH="+home+"/bin:/usr/local/bin")

	_, err := output(exec.Command("sh", "-ec", `
		cd "${JAVA_HOME:-$(dirname "$(realpath "$(command -v javac)")")/..}"
		mkdir -p "$1$2" "$1/tmp"
		find -L bin conf lib release -type f -exec cp --dereference --parents -t "$1$2" {} +
		ldd bin/java lib/server/libjvm.so | grep -v libjli | grep -o '[[:space:]]/[^ ]*' | sort -u |
			xargs cp --dereference --parents -t "$1"`, "sh", b.root, home))
	return err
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
