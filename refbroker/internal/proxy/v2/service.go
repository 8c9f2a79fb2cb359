// Package v2 is the protocol between the clients of RocketMQ 5 and its proxy, made from messaging.proto.
package v2

import (
	"fmt"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

//go:generate protoc -I ../../../.. --go_out=../../../.. --go_opt=paths=source_relative --go-grpc_out=../../../.. --go-grpc_opt=paths=source_relative refbroker/internal/proxy/v2/messaging.proto

// Package is the name under which clients know the protocol.
const Package = "apache.rocketmq.v2"

// Register offers srv under the name that clients know.
func Register(s grpc.ServiceRegistrar, srv MessagingServiceServer) {
	desc := MessagingService_ServiceDesc
	desc.ServiceName = Package + ".MessagingService"
	s.RegisterService(&desc, srv)
}

// Method returns the name by which clients call a method that the code made from messaging.proto calls by its own.
func Method(own string) string { return strings.Replace(own, ownPackage(), Package, 1) }

func ownPackage() string { return string(File_refbroker_internal_proxy_v2_messaging_proto.Package()) }

// Resolver finds descriptions of the protocol by the names that clients know, and
// everything else that the program has, for reflection.
type Resolver struct{ files *protoregistry.Files }

// NewResolver makes a Resolver.
func NewResolver() (*Resolver, error) {
	file, err := renamed()
	if err != nil {
		return nil, fmt.Errorf("describe %s: %w", Package, err)
	}
	r := &Resolver{new(protoregistry.Files)}
	return r, r.files.RegisterFile(file)
}

// renamed describes messaging.proto under the name that clients know.
func renamed() (protoreflect.FileDescriptor, error) {
	text, err := prototext.Marshal(protodesc.ToFileDescriptorProto(File_refbroker_internal_proxy_v2_messaging_proto))
	if err != nil {
		return nil, err
	}
	var file descriptorpb.FileDescriptorProto
	if err := prototext.Unmarshal([]byte(strings.ReplaceAll(string(text), ownPackage(), Package)), &file); err != nil {
		return nil, err
	}
	path := strings.ReplaceAll(Package, ".", "/") + "/service.proto"
	file.Name = &path
	return protodesc.NewFile(&file, protoregistry.GlobalFiles)
}

// FindFileByPath implements protodesc.Resolver.
func (r *Resolver) FindFileByPath(path string) (protoreflect.FileDescriptor, error) {
	if file, err := r.files.FindFileByPath(path); err == nil {
		return file, nil
	}
	return protoregistry.GlobalFiles.FindFileByPath(path)
}

// FindDescriptorByName implements protodesc.Resolver.
func (r *Resolver) FindDescriptorByName(name protoreflect.FullName) (protoreflect.Descriptor, error) {
	if d, err := r.files.FindDescriptorByName(name); err == nil {
		return d, nil
	}
	return protoregistry.GlobalFiles.FindDescriptorByName(name)
}
