package remote

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const withheldText = "the details are withheld, because this peer cannot read all secret values: see `controld status` on a peer"

// status redacts the free text of the status, as the report does. Finding every secret value reads all Secrets and pods, so
// that is done only if there is a problem, whose message can quote another program.
func (s Server) status(ctx context.Context, _ hostapi.None) (peer.Status, error) {
	status, err := cloneStatus(s.Status(ctx))
	if err != nil {
		return peer.Status{}, err
	}
	s.redact(ctx, freeTexts(&status))
	return status, nil
}

func (s Server) redact(ctx context.Context, texts []*string) {
	if len(texts) == 0 {
		return
	}
	redactor, err := s.Redactor(ctx)
	for _, text := range texts {
		*text = redactText(redactor, err, *text)
	}
}

func redactText(redactor *redact.Redactor, redactorErr error, text string) string {
	if redactorErr != nil {
		return withheldText
	}
	return redactor.Text(omitApplicationError(text))
}

// cloneStatus returns a copy that shares no memory with the features that have filled the status.
func cloneStatus(status peer.Status) (clone peer.Status, err error) {
	encoded, err := json.Marshal(status)
	if err != nil {
		return clone, err
	}
	err = json.Unmarshal(encoded, &clone)
	return clone, err
}

// freeTexts returns the fields of a status that are not empty and can quote an error. It drops the messages of the nodes'
// conditions, which the warnings repeat.
func freeTexts(s *peer.Status) []*string {
	texts := []*string{&s.Waiting, &s.NodesError}
	addAll := func(list []string) {
		for i := range list {
			texts = append(texts, &list[i])
		}
	}
	addAll(s.Problems)
	for i, w := range s.Health {
		if w.Severity != health.SeverityInfo && !w.IsTenant() {
			texts = append(texts, &s.Health[i].Message)
		}
	}
	for i, d := range s.Duties {
		texts = append(texts, &s.Duties[i].LastError)
		if !d.Healthy {
			texts = append(texts, &s.Duties[i].Message)
		}
	}
	for _, n := range s.Nodes {
		for condition := range n.Short {
			n.Short[condition] = ""
		}
	}
	for i := range s.Operations {
		texts = append(texts, &s.Operations[i].Progress)
	}
	if s.Supply != nil {
		addAll(s.Supply.Worries)
	}
	if s.Encryption != nil {
		texts = append(texts, &s.Encryption.Problem)
	}
	if s.Security != nil {
		addAll(s.Security.Pending)
		addAll(s.Security.Blocked)
	}
	texts = append(texts, &s.Authorities.Problem)
	for i, place := range s.Snapshots {
		texts = append(texts, &s.Snapshots[i].Error)
		if place.Check != nil {
			texts = append(texts, &place.Check.Error)
		}
	}
	if b := s.Backup; b != nil {
		for i := range b.Copies {
			texts = append(texts, &b.Copies[i].Error)
		}
		if b.Backup != nil {
			texts = append(texts, &b.Backup.Error)
			addAll(b.Backup.Problems)
		}
		if b.Verify != nil {
			texts = append(texts, &b.Verify.Error)
			addAll(b.Verify.Problems)
		}
		for i := range b.Volumes {
			texts = append(texts, &b.Volumes[i].Reason)
		}
		for i := range b.Restores {
			texts = append(texts, &b.Restores[i].Error)
		}
	}
	return slices.DeleteFunc(texts, func(text *string) bool { return *text == "" })
}

// omitApplicationError drops the error of an application, which can quote a Secret in a manifest that was never stored.
func omitApplicationError(message string) string {
	if summary, _, found := strings.Cut(message, " ("); found && strings.HasPrefix(summary, "application ") {
		return summary + ": see `controld applications`"
	}
	return message
}
