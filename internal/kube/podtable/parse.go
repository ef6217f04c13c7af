package podtable

import (
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/kube/deviceresources"
)

// Protobuf field numbers are part of the API, and never change.
const (
	metadataField, specField, statusField = 1, 2, 3 // Pod

	nameField, uidField, resourceVersionField           = 1, 5, 6 // ObjectMeta
	creationField, annotationsField, managedFieldsField = 8, 12, 17

	volumesField, containersField, nodeNameField, hostnameField = 1, 2, 10, 16 // PodSpec
	affinityField, initContainersField                          = 18, 20

	phaseField, conditionsField, podIPField, startTimeField         = 1, 2, 6, 7 // PodStatus
	containerStatusesField, initContainerStatusesField, podIPsField = 8, 10, 12
	ephemeralContainerStatusesField                                 = 13

	conditionTypeField, conditionStatusField, transitionTimeField = 1, 2, 4 // PodCondition

	mapKeyField       = 1
	ipField           = 1 // PodIP
	volumeSourceField = 2 // Volume
)

// These sets select the same fields as FromPod, which has their names.
const (
	templateContainerFields       fieldSet = 1<<1 | 1<<2 | 1<<6 | 1<<8 | 1<<24
	templateAffinityFields        fieldSet = 1<<2 | 1<<3
	templateStatusFields          fieldSet = 1<<4 | 1<<9 | 1<<11 | 1<<15 | 1<<18 | 1<<19 | 1<<20 | 1<<deviceresources.ProtobufField
	templateContainerStatusFields fieldSet = 1<<1 | 1<<5 | 1<<7 | 1<<10 | 1<<11
	templateConditionFields       fieldSet = 1<<1 | 1<<2 | 1<<5
	omittedVolumeSources          fieldSet = 1<<2 | 1<<6 | 1<<16 | 1<<19 | 1<<26
)

// rowParser splits an encoded pod into a row's own fields and the encodings of its shared parts. It can be reused.
type rowParser struct {
	wireReader
	row *Row
	// meta and template are the encodings of the shared parts.
	meta, template []byte

	section []byte // the template's spec or status
	texts   []pendingText
	ips     [][]byte
}

// pendingText is a string of the row that has not been copied yet.
type pendingText struct {
	target *string
	value  []byte
}

// parse returns a row that lacks its shared parts, and does not refer to raw.
func (p *rowParser) parse(raw []byte, revision int64) (*Row, error) {
	*p = rowParser{row: &Row{}, meta: p.meta[:0], template: p.template[:0], section: p.section, texts: p.texts[:0], ips: p.ips[:0]}
	for f := range p.fields(raw) {
		switch f.number {
		case metadataField:
			p.parseMetadata(f.content)
		case specField:
			p.parseSpec(f.content)
		case statusField:
			p.parseStatus(f.content)
		}
	}
	if len(p.ips) > 0 {
		p.row.PodIPs = make([]corev1.PodIP, len(p.ips))
	}
	for i, ip := range p.ips {
		p.setText(&p.row.PodIPs[i].IP, ip)
	}
	p.section = strconv.AppendInt(p.section[:0], revision, 10)
	p.setText(&p.row.ResourceVersion, p.section)
	p.copyTexts()
	return p.row, p.err
}

func (p *rowParser) setText(target *string, value []byte) {
	if len(value) > 0 {
		p.texts = append(p.texts, pendingText{target, value})
	}
}

// copyTexts puts all strings of the row into one allocation, which leaves the garbage collector fewer objects to mark.
func (p *rowParser) copyTexts() {
	size := 0
	for _, text := range p.texts {
		size += len(text.value)
	}
	var all strings.Builder
	all.Grow(size)
	for _, text := range p.texts {
		start := all.Len()
		all.Write(text.value)
		*text.target = all.String()[start:]
	}
}

func (p *rowParser) parseMetadata(metadata []byte) {
	for f := range p.fields(metadata) {
		switch f.number {
		case nameField:
			p.setText(&p.row.Name, f.content)
		case uidField:
			p.setText((*string)(&p.row.UID), f.content)
		case creationField:
			p.check(p.row.CreationTimestamp.Unmarshal(f.content))
		case resourceVersionField, managedFieldsField:
		case annotationsField:
			if isRowAnnotation(string(p.content(f.content, mapKeyField))) {
				p.meta = append(p.meta, f.encoded...)
			}
		default:
			p.meta = append(p.meta, f.encoded...)
		}
	}
}

func (p *rowParser) parseSpec(spec []byte) {
	shared := p.section[:0]
	for f := range p.fields(spec) {
		switch f.number {
		case nodeNameField:
			p.setText(&p.row.NodeName, f.content)
		case hostnameField:
			p.setText(&p.row.Hostname, f.content)
		case volumesField:
			p.parseVolume(f.content)
		case containersField, initContainersField:
			shared = p.appendReduced(shared, f, templateContainerFields)
		case affinityField:
			shared = p.appendReduced(shared, f, templateAffinityFields)
		default:
			shared = append(shared, f.encoded...)
		}
	}
	p.section, p.template = shared, appendMessage(p.template, specField, shared)
}

func (p *rowParser) parseVolume(encoded []byte) {
	for source := range p.fields(p.content(encoded, volumeSourceField)) {
		if omittedVolumeSources.has(source.number) {
			return
		}
	}
	var volume corev1.Volume
	p.check(volume.Unmarshal(encoded))
	p.row.Volumes = append(p.row.Volumes, volume)
}

func (p *rowParser) parseStatus(status []byte) {
	shared := p.section[:0]
	var podIP []byte
	hasReady := false
	for f := range p.fields(status) {
		switch f.number {
		case phaseField:
			p.setText((*string)(&p.row.Phase), f.content)
		case podIPField:
			podIP = f.content
		case podIPsField:
			p.ips = append(p.ips, p.content(f.content, ipField))
		case startTimeField:
			p.check(p.row.StartTime.Unmarshal(f.content))
		case containerStatusesField, initContainerStatusesField, ephemeralContainerStatusesField:
			shared = p.appendReduced(shared, f, templateContainerStatusFields)
		case conditionsField:
			if kind := corev1.PodConditionType(p.content(f.content, conditionTypeField)); isTemplateCondition(kind) {
				shared = p.appendReduced(shared, f, templateConditionFields)
			} else if kind == corev1.PodReady && !hasReady {
				hasReady = true
				p.setText((*string)(&p.row.ReadyStatus), p.content(f.content, conditionStatusField))
				p.check(p.row.ReadyTransitionTime.Unmarshal(p.content(f.content, transitionTimeField)))
			}
		default:
			if templateStatusFields.has(f.number) {
				shared = append(shared, f.encoded...)
			}
		}
	}
	if len(p.ips) == 0 && len(podIP) > 0 {
		p.ips = append(p.ips, podIP)
	}
	p.section, p.template = shared, appendMessage(p.template, statusField, shared)
}
