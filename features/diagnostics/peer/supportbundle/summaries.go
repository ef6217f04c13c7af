package supportbundle

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"

	"k8s.io/apimachinery/pkg/runtime"
)

const maxSummaryBytes = 32 << 20

// addSummaries writes the object summaries, which take at most the given space together.
func (c *collector) addSummaries(ctx context.Context, space int64) {
	for _, s := range summaries {
		path := "objects/" + s.name + ".jsonl"
		if s.name == eventsSummary && c.withholdFreeText {
			c.index.add(stateWithheld, path, reasonWithheld)
			continue
		}
		content, err := c.summarize(ctx, s, int(min(space/4, maxSummaryBytes)))
		space -= int64(len(content))
		switch {
		case errors.Is(err, errStop):
			c.index.add(stateTruncated, path, reasonSizeLimit)
		case err != nil:
			c.index.add(stateMissing, path, err.Error())
		}
		if err == nil || len(content) > 0 {
			c.addFile(path, content)
		}
	}
}

// summarize returns one line of JSON for each object. At the limit, it returns the lines so far and errStop.
func (c *collector) summarize(ctx context.Context, s summary, limit int) (content []byte, err error) {
	fields := parseFields(metadataFields + s.fields)
	err = c.Objects.eachObject(ctx, cmp.Or(s.storedAs, s.name), func(object runtime.Object) error {
		if s.include != nil && !s.include(object) {
			return nil
		}
		all, err := runtime.DefaultUnstructuredConverter.ToUnstructured(object)
		if err != nil {
			return err
		}
		if c.withholdFreeText {
			deleteMessages(all)
		}
		line, err := json.Marshal(fields.selectFrom(all))
		if err != nil {
			return err
		}
		if line, err = c.redactor.JSON(line); err != nil {
			return err
		}
		if len(content)+len(line) >= limit {
			return errStop
		}
		content = append(append(content, line...), '\n')
		return nil
	})
	return content, err
}

// deleteMessages removes all message fields of an unstructured value. They hold the same errors as Events do.
func deleteMessages(value any) {
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			deleteMessages(item)
		}
	case map[string]any:
		delete(v, "message")
		delete(v, "problem") // A Machine has the error of its BMC there.
		for _, field := range v {
			deleteMessages(field)
		}
	}
}
