package hostapi

import (
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"strconv"
	"strings"
	"time"
)

// hasJSONBody reports whether a request travels in the body, and not in the URL.
func hasJSONBody[Request any]() bool {
	t := reflect.TypeFor[Request]()
	if t.Kind() != reflect.Struct {
		return t != reflect.TypeFor[url.Values]()
	}
	return t.NumField() > 0 && t.Field(0).Tag.Get("query") == "" && t.Field(0).Tag.Get("path") == ""
}

// encodeParameters fills in the wildcards of a path, and returns it with the query. It omits zero values.
func encodeParameters[Request any](path string, request Request) (string, url.Values) {
	if query, ok := any(request).(url.Values); ok {
		return path, query
	}
	query, fields := url.Values{}, reflect.ValueOf(request)
	for i := range fields.NumField() {
		tag, field := fields.Type().Field(i).Tag, fields.Field(i)
		if wildcard := tag.Get("path"); wildcard != "" {
			path = strings.Replace(path, "{"+wildcard+"}", url.PathEscape(fmt.Sprint(field)), 1)
		} else if list, ok := field.Interface().([]string); ok {
			query[tag.Get("query")] = list
		} else if !field.IsZero() {
			query.Set(tag.Get("query"), fmt.Sprint(field))
		}
	}
	return path, query
}

func decodeParameters[Request any](r *http.Request, request *Request) error {
	query := r.URL.Query()
	if all, ok := any(request).(*url.Values); ok {
		*all = query
		return nil
	}
	fields := reflect.ValueOf(request).Elem()
	for i := range fields.NumField() {
		tag := fields.Type().Field(i).Tag
		name := tag.Get("query")
		values := query[name]
		if wildcard := tag.Get("path"); wildcard != "" {
			name, values = wildcard, []string{r.PathValue(wildcard)}
		}
		if len(values) == 0 {
			continue
		}
		if err := setField(fields.Field(i), values); err != nil {
			return fmt.Errorf("parameter %s: %w", name, err)
		}
	}
	return nil
}

func setField(field reflect.Value, values []string) (err error) {
	switch text := values[0]; {
	case field.Kind() == reflect.Slice:
		field.Set(reflect.ValueOf(values))
	case text == "":
	case field.Kind() == reflect.Bool:
		field.SetBool(text == "true")
	case field.Type() == reflect.TypeFor[time.Duration]():
		var duration time.Duration
		duration, err = time.ParseDuration(text)
		field.SetInt(int64(duration))
	case field.CanInt():
		var number int64
		number, err = strconv.ParseInt(text, 10, field.Type().Bits())
		field.SetInt(number)
	default:
		field.SetString(text)
	}
	return err
}
