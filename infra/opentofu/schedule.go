package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
)

// schedule is novacron_schedule. The API keeps a schedule's action and VM, so those replace it.
type schedule struct {
	Name      string  `tfsdk:"name"`
	Action    *string `tfsdk:"action"`
	Arguments *string `tfsdk:"arguments"`
	Cron      *string `tfsdk:"cron"`
	TimeZone  *string `tfsdk:"time_zone"`
	Every     *string `tfsdk:"every"`
	CatchUp   *string `tfsdk:"catch_up"`
	Paused    *bool   `tfsdk:"paused"`

	VMCreatedAtMs *int64 `tfsdk:"vm_created_at_ms"`
}

var cronWithZone = regexp.MustCompile(`^(.*) \((\S+)\)$`)

func (s schedule) String() string { return "the schedule " + s.Name }

func (schedule) attributes() map[string]schema.Attribute {
	return map[string]schema.Attribute{
		"vm_created_at_ms": vmCreation,
		"name":             replacing(requiredText("The schedule's name.")),
		"action":           replacing(requiredText("As in `novacron schedule create`, such as backup or drill.")),
		"arguments":        replacing(optionalText("The action's fields in the API, as JSON.")),
		"cron":             optionalText("Five cron fields, or a word such as @daily."),
		"time_zone":        optionalText("Of the cron fields. Default: UTC."),
		"every":            optionalText("An interval instead of cron, such as 6h."),
		"catch_up":         optionalText("How late a missed firing may start. Default: 1min."),
		"paused":           schema.BoolAttribute{Optional: true, Description: "Default: false."},
	}
}

func (s schedule) read(ctx context.Context, a api) (*schedule, error) {
	found, err := a.GetScheduleWithResponse(ctx, s.Name)
	if err != nil {
		return nil, except("schedule/unknown", err)
	}
	stored := found.JSON200
	if stored.CatchUpMs == nil {
		return nil, errOldServer
	}
	live := schedule{
		Name: s.Name, VMCreatedAtMs: s.VMCreatedAtMs, Action: &stored.Action, Paused: unless(stored.Paused, false),
		Arguments: unless(string(encode(stored.Input)), "{}"),
		CatchUp:   unless(durationText(stored.CatchUpMs), "1min"),
	}
	if cron := cronWithZone.FindStringSubmatch(stored.When); cron != nil {
		live.Cron, live.TimeZone = &cron[1], unless(cron[2], "UTC")
	} else {
		live.Every = new(strings.TrimPrefix(stored.When, "every "))
	}
	return &live, nil
}

func (s schedule) create(ctx context.Context, a api) ([]string, error) { return s.store(ctx, a, false) }

func (s schedule) update(ctx context.Context, a api) ([]string, error) { return s.store(ctx, a, true) }

func (s schedule) store(ctx context.Context, a api, isUpdate bool) ([]string, error) {
	var request object
	if json.Unmarshal([]byte(or(s.Arguments, "{}")), &request) != nil || request == nil {
		return nil, errors.New("arguments must be a JSON object: write arguments = jsonencode({ … })")
	}
	request["name"], request["paused"], request["update"] = s.Name, or(s.Paused, false), isUpdate
	timing := map[string]*string{"cron": s.Cron, "timeZone": s.TimeZone, "every": s.Every, "catchUp": s.CatchUp}
	for key, value := range timing {
		if value != nil {
			request[key] = value
		}
	}
	// The routes of all actions differ only in their last part, so a new action needs no code here.
	toAction := func(_ context.Context, call *http.Request) error {
		call.URL.Path = path.Dir(call.URL.Path) + "/" + url.PathEscape(*s.Action)
		return nil
	}
	made, err := a.ScheduleBackupWithBodyWithResponse(ctx, jsonType, body(request), toAction)
	if hasCode(err, "api/unknown") {
		return nil, fmt.Errorf("there is no action %q; `novacron schedule create --help` lists them", *s.Action)
	} else if err != nil {
		return nil, err
	}
	return or(made.JSON200.Warnings, nil), nil
}

func (s schedule) delete(ctx context.Context, a api) error {
	_, err := a.DeleteScheduleWithResponse(ctx, s.Name)
	return except("schedule/unknown", err)
}
