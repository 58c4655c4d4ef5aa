package thalweg

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
)

// messageIndexes returns the encoded indexes that can name each message of a file. A writer uses the first ones. Some of
// Confluent's serializers count the entry types of maps, and some do not.
func messageIndexes(file *descriptorpb.FileDescriptorProto) map[string][][]byte {
	found := map[string][][]byte{}
	var walk func([]*descriptorpb.DescriptorProto, string, int64, []byte, bool)
	walk = func(messages []*descriptorpb.DescriptorProto, scope string, depth int64, outer []byte, countsMaps bool) {
		index := int64(0)
		for _, message := range messages {
			if message.GetOptions().GetMapEntry() {
				if countsMaps {
					index++
				}
				continue
			}
			name, path := scope+message.GetName(), binary.AppendVarint(slices.Clone(outer), index)
			if depth == 1 && index == 0 {
				found[name] = append(found[name], []byte{0})
			}
			found[name] = append(found[name], append(binary.AppendVarint(nil, depth), path...))
			walk(message.NestedType, name+".", depth+1, path, countsMaps)
			index++
		}
	}
	for _, countsMaps := range []bool{true, false} {
		walk(file.MessageType, strings.TrimPrefix(file.GetPackage()+".", "."), 1, nil, countsMaps)
	}
	return found
}

// readMessage parses indexes and a payload. Data without indexes is the first message, unless it looks like another one.
func readMessage(data []byte, indexes map[string][][]byte, message proto.Message) error {
	isPrefix := func(form []byte) bool { return bytes.HasPrefix(data, form) }
	forms := indexes[string(proto.MessageName(message))]
	if at := slices.IndexFunc(forms, isPrefix); at >= 0 {
		err := proto.Unmarshal(data[len(forms[at]):], message)
		// After a map, the same indexes can name another message. Then the data must fit.
		if at > 0 && len(message.ProtoReflect().GetUnknown()) > 0 {
			for name, other := range indexes {
				if isPrefix(other[0]) {
					return fmt.Errorf("it is no message %s, but may be %s", proto.MessageName(message), name)
				}
			}
		}
		return err
	}
	// No field has the number 0, so the first byte of a message is at least 8.
	isBare := len(data) == 0 || data[0] >= 8
	for _, other := range indexes {
		isBare = isBare && !slices.ContainsFunc(other, isPrefix)
	}
	if isFirst := len(forms) > 0 && forms[0][0] == 0; isFirst && isBare {
		err := proto.Unmarshal(data, message)
		if err != nil || len(indexes) == 1 || len(message.ProtoReflect().GetUnknown()) == 0 {
			return err
		}
	}
	return fmt.Errorf("it is no message %s", proto.MessageName(message))
}
