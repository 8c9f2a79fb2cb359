package javadist

import (
	"archive/zip"
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// assemble returns the class file of c.
func assemble(c javaClass) []byte {
	u16 := func(b []byte, values ...uint16) []byte {
		for _, v := range values {
			b = binary.BigEndian.AppendUint16(b, v)
		}
		return b
	}

	pool, next := []byte{tagLong, 0, 0, 0, 0, 0, 0, 0, 1}, uint16(3) // a long takes two indexes
	add := func(tag byte, data []byte) uint16 {
		pool = append(append(pool, tag), data...)
		next++
		return next - 1
	}

	text := func(s string) uint16 { return add(tagUTF8, append(u16(nil, uint16(len(s))), s...)) }
	class := func(name string) uint16 { return add(tagClass, u16(nil, text(name))) }
	for _, name := range c.instantiates {
		add(tagMethodRef, u16(nil, class(name), add(tagNameAndType, u16(nil, text("<init>"), text("()V")))))
	}

	body := u16(nil, accPublic, class("This"), class(c.super), 0)
	for _, members := range [][]javaMember{c.fields, c.methods} {
		body = u16(body, uint16(len(members)))
		for _, m := range members {
			body = u16(body, m.access, text(m.name), text(m.descriptor), 1, text("Code"), 0, 2, 0)
		}
	}

	return append(append(u16([]byte("\xca\xfe\xba\xbe"), 0, 52, next), pool...), body...)
}

// InstallFakeJars makes ROCKETMQ_HOME an installation of version 5.9.9, with a few settings.
func InstallFakeJars(t *testing.T) {
	t.Helper()

	const object, pkg = "java/lang/Object", rocketMQPackage
	setter := func(name, parameter string) javaMember { return javaMember{accPublic, name, "(" + parameter + ")V"} }
	const text = "Ljava/lang/String;"
	classes := map[string]javaClass{
		"broker/BrokerStartup":         {super: object, instantiates: []string{pkg + "BrokerConfig", "java/util/Properties"}},
		"namesrv/NamesrvStartup":       {super: object, instantiates: []string{pkg + "NamesrvConfig", pkg + "ControllerConfig"}},
		"controller/ControllerStartup": {super: object, instantiates: []string{pkg + "ControllerConfig"}},
		"NamesrvConfig":                {super: object, methods: []javaMember{setter("setOrderMessageEnable", "Z")}},
		"ControllerConfig":             {super: object, methods: []javaMember{setter("setMappedFileSize", "I")}},
		"UnusedConfig":                 {super: object, methods: []javaMember{setter("setAuthenticationEnabled", "Z")}},
		"tiered/TieredStore": {super: pkg + "store/plugin/AbstractPluginMessageStore",
			instantiates: []string{pkg + "tiered/Config"}},
		"tiered/Config": {super: object,
			methods: []javaMember{setter("setTieredCount", "I"), setter("setBrokerRole", text)}},
		"OtherStore": {super: object, instantiates: []string{pkg + "UnusedConfig"}},
		"BrokerIdentity": {super: object,
			methods: []javaMember{setter("setBrokerClusterName", text), setter("setBrokerName", text), setter("setBrokerId", "J")}},
		"FlushDiskType": {super: object,
			fields: []javaMember{{accEnum, "SYNC_FLUSH", "L;"}, {accEnum, "ASYNC_FLUSH", "L;"}, {0, "$VALUES", "[L;"}}},
		"BrokerConfig": {
			super: pkg + "BrokerIdentity", fields: []javaMember{{0, "flushDiskType", "L" + pkg + "FlushDiskType;"}},
			methods: []javaMember{
				setter("setFlushDiskType", text), setter("setFlushDiskType", "L"+pkg+"FlushDiskType;"), setter("setBrokerRole", text),
				setter("setAutoCreateTopicEnable", "Z"), setter("setTransferMsgByHeap", "Z"), setter("setAllAckInSyncStateSet", "Z"),
				setter("setMaxMessageSize", "I"), setter("setDiskMaxUsedSpaceRatio", "I"), setter("setClusterName", text),
				setter("setHooks", "Ljava/util/List;"), {0, "setHidden", "(I)V"}, setter("setMessageStorePlugIn", text),
			},
		},
	}

	var jar bytes.Buffer
	w := zip.NewWriter(&jar)
	for name, class := range classes {
		f, err := w.Create(pkg + name + ".class")
		if err == nil {
			_, err = f.Write(assemble(class))
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	home := t.TempDir()
	lib := filepath.Join(home, "lib")
	if err := errors.Join(w.Close(), os.Mkdir(lib, 0o755),
		os.WriteFile(filepath.Join(lib, "rocketmq-broker-5.9.9.jar"), jar.Bytes(), 0o644)); err != nil {
		t.Fatal(err)
	}

	t.Setenv("ROCKETMQ_HOME", home)
}

func TestParseDamagedClass(t *testing.T) {
	t.Parallel()

	whole := assemble(javaClass{super: "A", instantiates: []string{"B"}, methods: []javaMember{{accPublic, "setC", "(I)V"}}})
	for i := range whole {
		if _, err := parseClass(whole[:i]); err == nil {
			t.Errorf("the first %d of %d bytes were accepted", i, len(whole))
		}
		flipped := bytes.Clone(whole)
		flipped[i] ^= 0xff
		_, _ = parseClass(flipped) // must not panic
	}
}
