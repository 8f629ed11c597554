package main

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/resource/schema"

	novacron "novacron/sdk"
)

const (
	defaultRPO         = "5s"
	defaultFencing     = "manual"
	defaultFreezeEvery = "1h"
)

// protection is novacron_protection. Deleting it keeps the VM and its recovery points.
type protection struct {
	VM            string   `tfsdk:"vm"`
	VMCreatedAtMs *int64   `tfsdk:"vm_created_at_ms"`
	Repository    *string  `tfsdk:"repository"`
	RPO           *string  `tfsdk:"rpo"`
	Fencing       *string  `tfsdk:"fencing"`
	Group         *string  `tfsdk:"group"`
	FreezeEvery   *string  `tfsdk:"application_consistent_every"`
	ExcludedDisks []string `tfsdk:"excluded_disks"`
}

func (p protection) String() string { return "the protection of " + p.VM }

func (protection) attributes() map[string]schema.Attribute {
	return map[string]schema.Attribute{
		"vm_created_at_ms": vmCreation,
		"vm":               replacing(requiredText("The VM's name.")),
		"repository":       requiredText("Where its recovery points go."),
		"rpo":              optionalText("The writes that may be lost, or none for backups only. Default: 5s."),
		"fencing":          optionalText("manual (default) or witness."),
		"group":            optionalText("Its consistency group."),
		"excluded_disks":   optionalList("Disks to leave out."),
		"application_consistent_every": optionalText(
			"How often the guest agent freezes the file systems, or none. Default: 1h."),
	}
}

func hasGuestAgent(found *novacron.Vm) bool { return or(found.Spec, nil)["guestAgent"] == true }

func (p protection) read(ctx context.Context, a api) (*protection, error) {
	found, err := a.GetVmWithResponse(ctx, p.VM)
	if err != nil || found.JSON200.Repository == nil || requireSame(p.VMCreatedAtMs, found.JSON200) != nil {
		return nil, except("vm/unknown", err)
	}
	stored := found.JSON200.Protection
	if stored == nil {
		return nil, errOldServer
	}
	live := protection{
		VM: p.VM, VMCreatedAtMs: p.VMCreatedAtMs, Repository: found.JSON200.Repository, Group: stored.Group,
		RPO:           unless(durationText(stored.RpoMs), defaultRPO),
		Fencing:       unless(stored.Fencing, defaultFencing),
		ExcludedDisks: unlessEmpty(or(stored.ExcludedDisks, nil)),
	}
	if hasGuestAgent(found.JSON200) {
		live.FreezeEvery = unless(durationText(stored.ApplicationConsistentEveryMs), defaultFreezeEvery)
	}
	return &live, nil
}

func (p protection) create(ctx context.Context, a api) ([]string, error) { return p.update(ctx, a) }

// update sends the defaults too, because the API keeps the value of what is left out.
func (p protection) update(ctx context.Context, a api) ([]string, error) {
	found, err := a.GetVmWithResponse(ctx, p.VM)
	if err == nil {
		err = requireSame(p.VMCreatedAtMs, found.JSON200)
	}
	if err != nil {
		return nil, err
	}
	if p.FreezeEvery == nil && hasGuestAgent(found.JSON200) {
		p.FreezeEvery = new(defaultFreezeEvery)
	}
	started, err := a.ProtectVmWithResponse(ctx, p.VM, nil, novacron.ProtectVmRequest{
		To: p.Repository, Rpo: new(or(p.RPO, defaultRPO)), Group: new(or(p.Group, "none")),
		Fencing:     new(novacron.ProtectVmRequestFencing(or(p.Fencing, defaultFencing))),
		ExcludeDisk: new(orEmpty(p.ExcludedDisks)), ApplicationConsistentEvery: p.FreezeEvery,
	})
	return nil, a.wait(ctx, started, err)
}

func (p protection) delete(ctx context.Context, a api) error {
	if live, err := p.read(ctx, a); live == nil {
		return err
	}
	started, err := a.UnprotectVmWithResponse(ctx, p.VM, nil, novacron.UnprotectVmRequest{})
	return except("vm/unknown", a.wait(ctx, started, err))
}
