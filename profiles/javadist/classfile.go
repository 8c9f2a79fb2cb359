package javadist

import (
	"encoding/binary"

	"rmqbench/internal/i18n"
)

// javaClass is the part of a Java class file that describes settings. The format is in chapter 4
// of the Java Virtual Machine Specification. Class names have the form java/lang/String.
type javaClass struct {
	super        string
	fields       []javaMember
	methods      []javaMember
	instantiates []string // classes whose constructors it calls
	literals     []string // string constants
}

// javaMember is a field or a method.
type javaMember struct {
	access     uint16
	name       string
	descriptor string // "I" for an int field, "(I)V" for its setter
}

// Access flags of members.
const (
	accPublic = 0x0001
	accStatic = 0x0008
	accEnum   = 0x4000
)

// Tags of entries in the constant pool.
const (
	tagUTF8        = 1
	tagLong        = 5
	tagDouble      = 6
	tagClass       = 7
	tagString      = 8
	tagMethodRef   = 10
	tagNameAndType = 12
)

// constantSizes has the size in bytes of each kind of constant but tagUTF8, by tag.
var constantSizes = map[byte]int{
	3: 4, 4: 4, tagLong: 8, tagDouble: 8, tagClass: 2, tagString: 2, 9: 4, tagMethodRef: 4, 11: 4, tagNameAndType: 4,
	15: 3, 16: 2, 17: 4, 18: 4, 19: 2, 20: 2,
}

type constant struct {
	tag  byte
	data []byte
}

// classReader reads a class file. After the first error all reads return zero values.
type classReader struct {
	rest []byte
	pool []constant
	err  error
}

// parseClass reads a class file of any Java version.
func parseClass(data []byte) (*javaClass, error) {
	r := &classReader{rest: data}
	if string(r.take(4)) != "\xca\xfe\xba\xbe" {
		return nil, i18n.Errorf("not a class file")
	}

	r.take(4) // version
	r.readPool()
	c := new(javaClass)
	r.take(4) // access flags and name of this class
	c.super = r.text(r.ref(r.uint16(), tagClass, 0))
	r.take(2 * int(r.uint16())) // interfaces
	c.fields = r.members()
	c.methods = r.members()

	for i, entry := range r.pool {
		switch at := uint16(i); entry.tag {
		case tagString:
			c.literals = append(c.literals, r.text(r.ref(at, tagString, 0)))
		case tagMethodRef:
			class := r.ref(at, tagMethodRef, 0)
			signature := r.ref(at, tagMethodRef, 1)
			if r.text(r.ref(signature, tagNameAndType, 0)) == "<init>" {
				c.instantiates = append(c.instantiates, r.text(r.ref(class, tagClass, 0)))
			}
		}
	}

	return c, r.err
}

func (r *classReader) take(n int) []byte {
	if r.err == nil && (n < 0 || n > len(r.rest)) {
		r.err = i18n.Errorf("the class file is truncated")
	}
	if r.err != nil {
		return nil
	}

	taken := r.rest[:n]
	r.rest = r.rest[n:]
	return taken
}

func (r *classReader) uint16() uint16 {
	if b := r.take(2); b != nil {
		return binary.BigEndian.Uint16(b)
	}
	return 0
}

func (r *classReader) readPool() {
	r.pool = make([]constant, r.uint16())
	for i := 1; i < len(r.pool); i++ {
		tag := r.take(1)
		if r.err != nil {
			return
		}

		size, known := constantSizes[tag[0]]
		if tag[0] == tagUTF8 {
			size = int(r.uint16())
		} else if !known {
			r.err = i18n.Errorf("constant %d has the unknown tag %d", i, tag[0])
		}

		r.pool[i] = constant{tag[0], r.take(size)}
		if tag[0] == tagLong || tag[0] == tagDouble { // these take two indexes
			i++
		}
	}
}

// constant returns the bytes of a constant that must have the tag.
func (r *classReader) constant(index uint16, tag byte) []byte {
	if r.err == nil && (int(index) >= len(r.pool) || r.pool[index].tag != tag) {
		r.err = i18n.Errorf("constant %d does not have the tag %d", index, tag)
	}
	if r.err != nil {
		return nil
	}
	return r.pool[index].data
}

// ref returns the n-th index that a constant refers to.
func (r *classReader) ref(index uint16, tag byte, n int) uint16 {
	if b := r.constant(index, tag); b != nil {
		return binary.BigEndian.Uint16(b[2*n:])
	}
	return 0
}

func (r *classReader) text(index uint16) string { return string(r.constant(index, tagUTF8)) }

func (r *classReader) members() (all []javaMember) {
	for range r.uint16() {
		all = append(all, javaMember{access: r.uint16(), name: r.text(r.uint16()), descriptor: r.text(r.uint16())})
		for n := r.uint16(); n > 0 && r.err == nil; n-- { // attributes
			r.take(2) // name
			r.take(int(r.uint16())<<16 | int(r.uint16()))
		}
	}
	return all
}
