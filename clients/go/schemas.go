package thalweg

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"sync"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

const schemaCacheEntries = 1000

// The registry knows the Protobuf files in these folders.
var knownFiles = []string{"google/protobuf/", "google/type/", "confluent/"}

// Schema is an Avro schema or a JSON Schema, for [Client.Encode] and [Client.DecodeAs]. Do not change it after its first use.
type Schema struct {
	// Format is "avro" or "json".
	Format     string
	Text       string
	References []SchemaReference
}

// SchemaReference names a registered schema that another one uses.
type SchemaReference struct {
	// Name is Avro's full name, or the address in a $ref.
	Name    string
	Subject string
	// Version defaults to the latest one.
	Version int32
}

// Codec returns the functions that write and read the payloads of a schema. References yields the names and texts of
// the schemas that it uses, each after its own references. In JSON Schema, the names are absolute, with the default base
// "thalweg:///". The module clients/go/codecs has two codecs.
type Codec func(text string, references iter.Seq2[string, string]) (encode func(value any) ([]byte, error), decode func(payload []byte, target any) error, err error)

// Resolver returns the function that reads the payloads of a writer's Avro schema as values of a reader's schema. The
// references are as for a [Codec].
type Resolver func(writer string, writerReferences iter.Seq2[string, string], reader string, readerReferences iter.Seq2[string, string]) (decode func(payload []byte, target any) error, err error)

// schemaKey is a key of the cache: a subject for writing, or an id or a GUID for reading, and the caller's schema.
type schemaKey struct {
	subject, format, text, references string
	message                           protoreflect.MessageDescriptor
	name                              string
	// hasKeys is set for writing the keys of records.
	hasKeys bool
}

func keyOf(schema *Schema) (key schemaKey) {
	if schema != nil {
		key.format, key.text = schema.Format, schema.Text
		if schema.References != nil {
			key.references = fmt.Sprint(schema.References)
		}
	}
	return key
}

// message returns the schema in the form of the API.
func (s *Schema) message() *pb.Schema {
	given := &pb.Schema{Format: pb.SchemaFormat(pb.SchemaFormat_value["SCHEMA_FORMAT_"+strings.ToUpper(s.Format)]), Text: s.Text}
	for _, one := range s.References {
		given.References = append(given.References, &pb.SchemaReference{Name: one.Name, Subject: one.Subject, Version: cmp.Or(one.Version, -1)})
	}
	return given
}

// schemaEntry encodes or decodes with one schema. Its other fields are set before done is closed.
type schemaEntry struct {
	done   chan struct{}
	id     int32
	prefix []byte
	encode func(any) ([]byte, error)
	decode func([]byte, any) error
	err    *Error
}

type schemaCache struct {
	mu      sync.Mutex
	entries map[schemaKey]*schemaEntry
}

// Encode returns a key or a value that names its schema, in the form of Confluent's serializers. The subject is usually
// TOPIC-value or TOPIC-key. A Protobuf message needs no schema, and its file is registered with its imports. For other
// values, the schema is registered. If it is nil, they use the version that was the latest at the first call.
//
// Nil and nil pointers stay null. A value that does not fit fails with INVALID_RECORD. See also [ClientOptions].
func (c *Client) Encode(ctx context.Context, subject string, value any, schema *Schema) ([]byte, error) {
	return c.encodeData(ctx, subject, value, schema, strings.HasSuffix(subject, "-key"))
}

// EncodeKey is [Client.Encode] for a key, so equal ones get equal bytes. Encode does that if the subject ends in "-key".
func (c *Client) EncodeKey(ctx context.Context, subject string, key any, schema *Schema) ([]byte, error) {
	return c.encodeData(ctx, subject, key, schema, true)
}

func (c *Client) encodeData(ctx context.Context, subject string, value any, schema *Schema, isKey bool) ([]byte, error) {
	if v := reflect.ValueOf(value); value == nil || v.Kind() == reflect.Pointer && v.IsNil() {
		return nil, nil
	}
	key := keyOf(schema)
	key.subject = subject
	key.hasKeys = isKey
	if message, ok := value.(proto.Message); ok && schema == nil {
		key.message = message.ProtoReflect().Descriptor()
	}
	entry, err := c.cachedSchema(ctx, key, func(e *schemaEntry) *Error { return c.loadEncoder(e, key, schema) })
	if err != nil {
		return nil, err
	}
	payload, cause := entry.encode(value)
	if cause != nil {
		return nil, entry.refusal(cause)
	}
	return slices.Concat(entry.prefix, payload), nil
}

// SendValue is [Producer.Send] with a value that [Client.Encode] encodes for the subject TOPIC-value.
func (p *Producer) SendValue(ctx context.Context, key []byte, value any, schema *Schema) (Delivery, error) {
	encoded, err := p.sender.client.Encode(ctx, p.topic+"-value", value, schema)
	if err != nil {
		return Delivery{}, err
	}
	return p.Send(ctx, Message{Key: key, Value: encoded})
}

// Decode reads the value of a record with the schema that it names. The target is a pointer, and for Protobuf a message
// of the record's type. It is reset first, but a null leaves it unchanged. Data that does not fit fails with a [Permanent]
// INVALID_RECORD.
func (c *Client) Decode(ctx context.Context, record *Record, target any) error {
	return c.DecodeAs(ctx, record, nil, target)
}

// DecodeKey is [Client.Decode] for the key.
func (c *Client) DecodeKey(ctx context.Context, record *Record, target any) error {
	return c.DecodeKeyAs(ctx, record, nil, target)
}

// DecodeAs is [Client.Decode] with your own Avro schema. Records of other versions get its form, with its defaults and
// aliases. It needs [ClientOptions].AvroResolver.
func (c *Client) DecodeAs(ctx context.Context, record *Record, reader *Schema, target any) error {
	return c.decodeData(ctx, "value", record.Value, record.Header("__value_schema_id"), reader, target)
}

// DecodeKeyAs is [Client.DecodeAs] for the key.
func (c *Client) DecodeKeyAs(ctx context.Context, record *Record, reader *Schema, target any) error {
	return c.decodeData(ctx, "key", record.Key, record.Header("__key_schema_id"), reader, target)
}

func (c *Client) decodeData(ctx context.Context, part string, data, header []byte, reader *Schema, target any) error {
	if reader != nil && reader.Format != "avro" {
		return &Error{Code: "INVALID_REQUEST", Message: "a reader's schema must be Avro"}
	}
	if data == nil {
		return nil
	}
	source, size := data, 5
	if len(header) > 0 {
		source, data = header, slices.Concat(header, data)
	}
	if len(source) > 0 && source[0] == 1 {
		size = 17
	}
	if len(source) < size || source[0] > 1 {
		return Permanent(&Error{Code: "INVALID_RECORD", Message: "the " + part + " names no schema"})
	}
	key := keyOf(reader)
	key.name = string(source[1:size])
	entry, err := c.cachedSchema(ctx, key, func(e *schemaEntry) *Error { return c.loadDecoder(e, []byte(key.name), reader) })
	if err != nil {
		return err
	}
	resetTarget(target)
	if cause := entry.decode(data[size:], target); cause != nil {
		return entry.refusal(cause)
	}
	return nil
}

// resetTarget removes an earlier record from a target. JSON and Avro would keep the fields and entries that the next one lacks.
func resetTarget(target any) {
	pointer := reflect.ValueOf(target)
	// The decoders fill the pointer in an `any`, if it has one.
	if outer, ok := target.(*any); ok && outer != nil {
		if inner := reflect.ValueOf(*outer); inner.Kind() == reflect.Pointer {
			pointer = inner
		}
	}
	// Protobuf resets its messages itself.
	if _, isMessage := target.(proto.Message); !isMessage && pointer.Kind() == reflect.Pointer && !pointer.IsNil() {
		pointer.Elem().SetZero()
	}
}

// refusal turns the errors of the formats' packages into one.
func (e *schemaEntry) refusal(cause error) error {
	if own, ok := cause.(*Error); ok {
		return own
	}
	text := fmt.Sprintf("the data does not fit schema %d: %.1000v", e.id, cause)
	return Permanent(&Error{Code: "INVALID_RECORD", Message: text, cause: cause})
}

// cachedSchema lets calls at the same time share one load. A failure is not kept, and any entry makes room.
func (c *Client) cachedSchema(ctx context.Context, key schemaKey, load func(*schemaEntry) *Error) (*schemaEntry, *Error) {
	cache := &c.schemas
	cache.mu.Lock()
	entry := cache.entries[key]
	if entry == nil {
		for old := range cache.entries {
			if len(cache.entries) < schemaCacheEntries {
				break
			}
			delete(cache.entries, old)
		}
		entry = &schemaEntry{done: make(chan struct{})}
		cache.entries[key] = entry
		go func() {
			defer close(entry.done)
			if entry.err = load(entry); entry.err != nil {
				cache.mu.Lock()
				defer cache.mu.Unlock()
				delete(cache.entries, key)
			}
		}()
	}
	cache.mu.Unlock()
	// A known schema also works with a context that has ended.
	select {
	case <-entry.done:
	default:
		select {
		case <-entry.done:
		case <-ctx.Done():
			return nil, c.endedWithCause(ctx)
		}
	}
	if entry.err != nil {
		return nil, entry.err.copy()
	}
	return entry, nil
}

func (c *Client) loadEncoder(entry *schemaEntry, key schemaKey, schema *Schema) (err *Error) {
	// The registry guards only the subjects that end in "-key".
	needsFirst := key.hasKeys && !strings.HasSuffix(key.subject, "-key")
	versionOf := c.registerSchema
	if needsFirst && (schema != nil || key.message != nil) {
		// Soft-deleted versions count, because they keep their numbers.
		_, err = c.schemaVersion(&pb.GetSchemaVersionRequest{Subject: key.subject, IncludeDeleted: true})
		if err == nil {
			versionOf = c.finderForKey(key.subject)
		} else if err.Code != "UNKNOWN_SUBJECT" {
			return err
		}
	}
	var version *pb.SchemaVersion
	switch {
	case key.message != nil:
		version, err = fileVersion(key.subject, key.message.ParentFile(), versionOf, map[string]int32{})
	case schema == nil:
		version, err = c.schemaVersion(&pb.GetSchemaVersionRequest{Subject: key.subject})
	case schema.Format == "avro" || schema.Format == "json":
		version, err = versionOf(key.subject, schema.message())
	default:
		err = &Error{Code: "INVALID_REQUEST", Message: `the format of a schema must be "avro" or "json"`}
	}
	if err != nil {
		return err
	}
	if needsFirst && version.Version > 1 {
		return wouldMoveKeys(key.subject)
	}
	entry.id, entry.prefix = version.Id, binary.BigEndian.AppendUint32([]byte{0}, uint32(version.Id))
	switch format := version.Schema.GetFormat(); {
	case key.message != nil:
		indexes := messageIndexes(protodesc.ToFileDescriptorProto(key.message.ParentFile()))
		entry.prefix = append(entry.prefix, indexes[string(key.message.FullName())][0]...)
		marshal := proto.MarshalOptions{Deterministic: true}.Marshal
		if key.hasKeys {
			marshal = protobufKey
		}
		entry.encode = func(value any) ([]byte, error) { return marshal(value.(proto.Message)) }
	case format == pb.SchemaFormat_SCHEMA_FORMAT_PROTOBUF:
		return &Error{Code: "INVALID_REQUEST", Message: "subject " + key.subject + " has Protobuf, so the value must be a message"}
	case format != pb.SchemaFormat_SCHEMA_FORMAT_JSON:
		return c.loadAvroEncoder(entry, key, version.Schema)
	default:
		return c.loadJSONEncoder(entry, key, version.Schema)
	}
	return nil
}

func wouldMoveKeys(subject string) *Error {
	text := "the schema is not version 1 of subject %s, and each version puts a key into another partition; " +
		"encode with the schema of the topic's keys and the subject TOPIC-key, where that schema has the same id"
	return &Error{Code: "INVALID_REQUEST", Message: fmt.Sprintf(text, subject)}
}

// loadAvroEncoder refuses keys whose numbers need a named branch, because a codec does not know that it writes a key.
func (c *Client) loadAvroEncoder(entry *schemaEntry, key schemaKey, schema *pb.Schema) *Error {
	if err := c.compile(entry, c.avro, schema); err != nil || !key.hasKeys {
		return err
	}
	var failure *Error
	var texts []string
	for _, used := range c.references(schema, &failure) {
		texts = append(texts, used)
	}
	if failure == nil && hasUnionOfNumbers(append(texts, schema.Text)) {
		return unusableSchema(errors.New("a union has several numeric branches, so equal keys could get different bytes; " +
			"send the key's bytes, or let the broker encode it with EncodeValues"))
	}
	return failure
}

// loadJSONEncoder uses the client's JSON codec, if there is one that can use the schema.
func (c *Client) loadJSONEncoder(entry *schemaEntry, key schemaKey, schema *pb.Schema) *Error {
	encode := json.Marshal
	if c.json != nil {
		switch err := c.compile(entry, c.json, schema); {
		case err == nil:
			encode = entry.encode
		case err.Code == "INVALID_SCHEMA":
			c.log.Warn("JSON values are sent unchecked", "subject", key.subject, "error", err)
		default:
			return err
		}
	}
	entry.encode = refusingInvalidText(encode)
	if key.hasKeys {
		entry.encode = keyOrderOf(schema.Text).rewriting(entry.encode)
	}
	return nil
}

func (c *Client) loadDecoder(entry *schemaEntry, name []byte, reader *Schema) *Error {
	request, found := &pb.GetSchemaRequest{Id: int32(binary.BigEndian.Uint32(name)), AsDescriptor: true}, &pb.GetSchemaResponse{}
	if len(name) > 4 {
		request.Guid = fmt.Sprintf("%x-%x-%x-%x-%x", name[:4], name[4:6], name[6:8], name[8:10], name[10:])
	}
	if err := c.call(c.ctx, c.timeout, pb.SchemaService_GetSchema_FullMethodName, request, found); err != nil {
		return err
	}
	entry.id = found.Id
	if reader != nil {
		return c.resolve(entry, found.Schema, reader.message())
	}
	var indexes map[string][][]byte
	switch found.Schema.GetFormat() {
	case pb.SchemaFormat_SCHEMA_FORMAT_PROTOBUF:
		var file descriptorpb.FileDescriptorProto
		descriptor, cause := base64.StdEncoding.DecodeString(found.Schema.Text)
		if cause = errors.Join(cause, proto.Unmarshal(descriptor, &file)); cause != nil {
			return unusableSchema(cause)
		}
		indexes = messageIndexes(&file)
	case pb.SchemaFormat_SCHEMA_FORMAT_JSON:
		entry.decode = unmarshalJSON
	default:
		if err := c.compile(entry, c.avro, found.Schema); err != nil {
			return err
		}
	}
	plain := entry.decode
	entry.decode = func(data []byte, target any) error {
		message, isMessage := target.(proto.Message)
		if !isMessage && plain != nil {
			return plain(data, target)
		} else if !isMessage {
			return &Error{Code: "INVALID_REQUEST", Message: "the data is Protobuf, so the target must be a message"}
		}
		return readMessage(data, indexes, message)
	}
	return nil
}

// compile gives a schema and its references to a codec.
func (c *Client) compile(entry *schemaEntry, codec Codec, schema *pb.Schema) *Error {
	if codec == nil {
		return &Error{Code: "UNSUPPORTED", Message: "Avro needs a codec; set ClientOptions.Avro to avrocodec.New"}
	}
	var failure *Error
	var cause error
	entry.encode, entry.decode, cause = codec(schema.Text, c.references(schema, &failure))
	if failure == nil && cause != nil {
		return unusableSchema(cause)
	}
	return failure
}

// resolve gives a writer's and a reader's schema to the resolver.
func (c *Client) resolve(entry *schemaEntry, writer, reader *pb.Schema) *Error {
	if c.resolver == nil {
		return &Error{Code: "UNSUPPORTED", Message: "a reader's schema needs a resolver; set ClientOptions.AvroResolver to avrocodec.Resolve"}
	}
	if format := writer.GetFormat(); format == pb.SchemaFormat_SCHEMA_FORMAT_PROTOBUF || format == pb.SchemaFormat_SCHEMA_FORMAT_JSON {
		entry.decode = func([]byte, any) error { return errors.New("it is not Avro, but the reader's schema is") }
		return nil
	}
	var failure *Error
	var cause error
	entry.decode, cause = c.resolver(writer.Text, c.references(writer, &failure), reader.Text, c.references(reader, &failure))
	if failure == nil && cause != nil {
		return unusableSchema(cause)
	}
	return failure
}

// references yields the schemas that a schema uses. If the registry fails, it ends early and sets failure.
func (c *Client) references(schema *pb.Schema, failure **Error) iter.Seq2[string, string] {
	seen := map[string]bool{}
	var walk func(*pb.Schema, string, func(string, string) bool) bool
	walk = func(schema *pb.Schema, address string, yield func(string, string) bool) bool {
		for _, one := range schema.GetReferences() {
			name := one.Name
			if schema.Format == pb.SchemaFormat_SCHEMA_FORMAT_JSON {
				name = resolveRef(address, schema.Text, name)
			}
			if seen[name] {
				continue
			}
			seen[name] = true
			used, err := c.schemaVersion(&pb.GetSchemaVersionRequest{Subject: one.Subject, Version: &one.Version, IncludeDeleted: true})
			*failure = cmp.Or(*failure, err)
			if err != nil || !walk(used.Schema, name, yield) || !yield(name, used.Schema.GetText()) {
				return false
			}
		}
		return true
	}
	return func(yield func(string, string) bool) { walk(schema, "", yield) }
}

// resolveRef makes a $ref of the JSON Schema with this address and text absolute. It skips malformed parts.
func resolveRef(address, text, ref string) string {
	var schema struct {
		ID string `json:"$id"`
	}
	_ = json.Unmarshal([]byte(text), &schema)
	resolved := &url.URL{Scheme: "thalweg", Path: "/"}
	for _, part := range []string{address, schema.ID, ref} {
		if next, err := resolved.Parse(part); err == nil {
			resolved = next
		}
	}
	return resolved.String()
}

func unusableSchema(cause error) *Error {
	return &Error{Code: "INVALID_SCHEMA", Message: "this client cannot use the schema: " + cause.Error(), cause: cause}
}

func (c *Client) schemaVersion(request *pb.GetSchemaVersionRequest) (*pb.SchemaVersion, *Error) {
	var answer pb.GetSchemaVersionResponse
	err := c.call(c.ctx, c.timeout, pb.SchemaService_GetSchemaVersion_FullMethodName, request, &answer)
	return answer.Version, err
}

// versionFunc registers or finds a schema in a subject.
type versionFunc func(subject string, schema *pb.Schema) (*pb.SchemaVersion, *Error)

func (c *Client) registerSchema(subject string, schema *pb.Schema) (*pb.SchemaVersion, *Error) {
	var answer pb.RegisterSchemaResponse
	request := &pb.RegisterSchemaRequest{Subject: subject, Schema: schema}
	err := c.call(c.ctx, c.timeout, pb.SchemaService_RegisterSchema_FullMethodName, request, &answer)
	c.logSchemaWarnings(subject, answer.Warnings)
	return answer.Version, err
}

// finderForKey finds a key's schema or one of its imports. It registers nothing, so a refusal changes nothing.
func (c *Client) finderForKey(keySubject string) versionFunc {
	return func(subject string, schema *pb.Schema) (*pb.SchemaVersion, *Error) {
		var answer pb.FindSchemaResponse
		request := &pb.FindSchemaRequest{Subject: subject, Schema: schema}
		err := c.call(c.ctx, c.timeout, pb.SchemaService_FindSchema_FullMethodName, request, &answer)
		if err != nil && (err.Code == "UNKNOWN_SUBJECT" || err.Code == "UNKNOWN_SCHEMA") {
			return nil, wouldMoveKeys(keySubject)
		}
		c.logSchemaWarnings(subject, answer.Warnings)
		return answer.Version, err
	}
}

func (c *Client) logSchemaWarnings(subject string, warnings []string) {
	for _, warning := range warnings {
		c.log.Warn("the registry warns of a schema", "subject", subject, "warning", warning)
	}
}

// fileVersion registers or finds the imports first, each with its path as the subject.
func fileVersion(subject string, file protoreflect.FileDescriptor, versionOf versionFunc, versions map[string]int32) (*pb.SchemaVersion, *Error) {
	descriptor, cause := proto.Marshal(protodesc.ToFileDescriptorProto(file))
	if cause != nil {
		return nil, unusableSchema(cause)
	}
	schema := &pb.Schema{Format: pb.SchemaFormat_SCHEMA_FORMAT_PROTOBUF, Text: base64.StdEncoding.EncodeToString(descriptor)}
	for at := range file.Imports().Len() {
		used := file.Imports().Get(at).FileDescriptor
		name := used.Path()
		if slices.ContainsFunc(knownFiles, func(folder string) bool { return strings.HasPrefix(name, folder) }) {
			continue
		}
		if used.IsPlaceholder() {
			return nil, unusableSchema(fmt.Errorf("the program has no generated code with the path %s", name))
		}
		if versions[name] == 0 {
			version, err := fileVersion(name, used, versionOf, versions)
			if err != nil {
				return nil, err
			}
			versions[name] = version.Version
		}
		schema.References = append(schema.References, &pb.SchemaReference{Name: name, Subject: name, Version: versions[name]})
	}
	return versionOf(subject, schema)
}
