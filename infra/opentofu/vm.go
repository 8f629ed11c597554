package main

import (
	"context"
	"errors"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/int64planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/stringplanmodifier"
	"github.com/hashicorp/terraform-plugin-framework/types"

	novacron "novacron/sdk"
)

// vmResource is novacron_vm. Only a new name replaces a VM, because that deletes its disks.
type vmResource struct{ api api }

type vm struct {
	Name           types.String `tfsdk:"name"`
	Spec           types.String `tfsdk:"spec"`
	Host           types.String `tfsdk:"host"`
	DowntimeBudget types.String `tfsdk:"downtime_budget"`
	Bandwidth      types.String `tfsdk:"bandwidth"`
	PostCopy       types.String `tfsdk:"post_copy"`
	AllowRestart   types.Bool   `tfsdk:"allow_restart"`
	Grace          types.String `tfsdk:"grace"`
	CreatedAtMs    types.Int64  `tfsdk:"created_at_ms"`
}

func (*vmResource) Metadata(_ context.Context, _ resource.MetadataRequest, out *resource.MetadataResponse) {
	out.TypeName = "novacron_vm"
}

func (*vmResource) Schema(_ context.Context, _ resource.SchemaRequest, out *resource.SchemaResponse) {
	out.Schema = schema.Schema{Attributes: map[string]schema.Attribute{
		"name": replacing(requiredText("A new name replaces the VM and its disks.")),
		"spec": requiredText("The VM spec as JSON, without the name."),
		"created_at_ms": schema.Int64Attribute{
			Computed: true, Description: "Tells the VM from others that had or will have its name.",
			PlanModifiers: []planmodifier.Int64{int64planmodifier.UseStateForUnknown()},
		},
		"host": schema.StringAttribute{
			Optional: true, Computed: true, Description: "A change migrates the VM.",
			PlanModifiers: []planmodifier.String{stringplanmodifier.UseStateForUnknown()},
		},
		"downtime_budget": optionalText("For migrations, such as 300ms."),
		"bandwidth":       optionalText("For migrations, such as 1Gbit."),
		"post_copy":       optionalText("For migrations: never or when-needed."),
		"grace":           optionalText("The guest's time to shut down before an edit or deletion."),
		"allow_restart": schema.BoolAttribute{
			Optional: true, Description: "Lets a change of spec restart the VM.",
		},
	}}
}

func (r *vmResource) Configure(_ context.Context, in resource.ConfigureRequest, _ *resource.ConfigureResponse) {
	r.api, _ = in.ProviderData.(api)
}

func (*vmResource) ValidateConfig(
	ctx context.Context, in resource.ValidateConfigRequest, out *resource.ValidateConfigResponse,
) {
	var config vm
	out.Diagnostics.Append(in.Config.Get(ctx, &config)...)
	if !config.Spec.IsUnknown() && !config.Spec.IsNull() {
		_, err := parseSpec(config.Spec.ValueString())
		failed(&out.Diagnostics, "Invalid spec", err)
	}
}

func (r *vmResource) Create(ctx context.Context, in resource.CreateRequest, out *resource.CreateResponse) {
	var plan vm
	out.Diagnostics.Append(in.Plan.Get(ctx, &plan)...)
	if failed(&out.Diagnostics, "Cannot create "+plan.Name.ValueString(), r.create(ctx, plan)) {
		return
	}
	// A failed look-up must not lose or taint the new VM; the next refresh finds its host.
	plan.CreatedAtMs = types.Int64Null()
	var host *string
	if live, err := r.own(ctx, plan); err == nil {
		host, plan.CreatedAtMs = live.Host, types.Int64PointerValue(creationOf(live))
	}
	if plan.Host.IsUnknown() {
		plan.Host = types.StringPointerValue(host)
	}
	out.Diagnostics.Append(out.State.Set(ctx, plan)...)
}

func (r *vmResource) Update(ctx context.Context, in resource.UpdateRequest, out *resource.UpdateResponse) {
	var state, plan vm
	out.Diagnostics.Append(in.State.Get(ctx, &state)...)
	out.Diagnostics.Append(in.Plan.Get(ctx, &plan)...)
	name := plan.Name.ValueString()
	if _, err := r.own(ctx, state); failed(&out.Diagnostics, "Cannot change "+name, err) {
		return
	}
	plan.CreatedAtMs = state.CreatedAtMs
	if plan.Host.IsUnknown() {
		plan.Host = state.Host
	}
	if !plan.Host.Equal(state.Host) {
		if failed(&out.Diagnostics, "Cannot migrate "+name, r.migrate(ctx, plan)) {
			return
		}
		out.Diagnostics.Append(out.State.SetAttribute(ctx, path.Root("host"), plan.Host)...)
	}
	// An imported VM has no recorded spec, and adopts the configured one. The next plan shows
	// the differences, which this one could not.
	if state.Spec.IsNull() || !failed(&out.Diagnostics, "Cannot edit "+name, r.edit(ctx, state, plan)) {
		out.Diagnostics.Append(out.State.Set(ctx, plan)...)
		out.Diagnostics.Append(out.Private.SetKey(ctx, appliedKey, []byte(plan.Spec.ValueString()))...)
	}
}

func (r *vmResource) Delete(ctx context.Context, in resource.DeleteRequest, out *resource.DeleteResponse) {
	var state vm
	out.Diagnostics.Append(in.State.Get(ctx, &state)...)
	if err := r.delete(ctx, state); !hasCode(err, "vm/unknown") {
		failed(&out.Diagnostics, "Cannot delete "+state.Name.ValueString(), err)
	}
}

func (*vmResource) ImportState(
	ctx context.Context, in resource.ImportStateRequest, out *resource.ImportStateResponse,
) {
	resource.ImportStatePassthroughID(ctx, path.Root("name"), in, out)
}

// create sends the spec as it was written, so that sizes may have units.
func (r *vmResource) create(ctx context.Context, plan vm) error {
	spec, err := parseSpec(plan.Spec.ValueString())
	if err != nil {
		return err
	}
	spec["name"] = plan.Name.ValueString()
	request := object{"spec": spec}
	if host := plan.Host.ValueString(); host != "" {
		request["host"] = host
	}
	started, err := r.api.CreateVmWithBodyWithResponse(ctx, nil, jsonType, body(request))
	return r.api.wait(ctx, started, err)
}

func (r *vmResource) migrate(ctx context.Context, plan vm) error {
	started, err := r.api.MigrateVmWithResponse(ctx, plan.Name.ValueString(), nil,
		novacron.MigrateVmRequest{
			To:             plan.Host.ValueStringPointer(),
			DowntimeBudget: plan.DowntimeBudget.ValueStringPointer(),
			Bandwidth:      plan.Bandwidth.ValueStringPointer(),
			PostCopy:       (*novacron.MigrateVmRequestPostCopy)(plan.PostCopy.ValueStringPointer()),
		})
	return r.api.wait(ctx, started, err)
}

// The API's advice names flags of the command line.
var flagHints = strings.NewReplacer("add --restart", "set allow_restart = true",
	"confirm with --discard-disks", "first remove it with `novacron vm edit` and --discard-disks")

// edit never confirms the removal of a disk, so the API refuses an edit that would lose data.
func (r *vmResource) edit(ctx context.Context, state, plan vm) error {
	changes, labels, err := specChanges(state.Spec.ValueString(), plan.Spec.ValueString())
	if err == nil && len(labels) > 0 {
		_, err = r.api.LabelVmWithBodyWithResponse(ctx, plan.Name.ValueString(), jsonType, body(labels))
	}
	if err != nil || len(changes) == 0 {
		return err
	}
	started, err := r.api.EditVmWithResponse(ctx, plan.Name.ValueString(), nil,
		novacron.EditVmRequest{
			Changes: changes,
			Restart: plan.AllowRestart.ValueBoolPointer(),
			Grace:   plan.Grace.ValueStringPointer(),
		})
	if err = r.api.wait(ctx, started, err); err != nil {
		return errors.New(flagHints.Replace(err.Error()))
	}
	return nil
}

func (r *vmResource) delete(ctx context.Context, state vm) error {
	if _, err := r.own(ctx, state); err != nil {
		return err
	}
	name := state.Name.ValueString()
	stopping, err := r.api.StopVmWithResponse(
		ctx, name, nil, novacron.StopVmRequest{Grace: state.Grace.ValueStringPointer()})
	if err := r.api.wait(ctx, stopping, err); err != nil {
		return err
	}
	deleting, err := r.api.DeleteVmWithResponse(ctx, name, nil)
	return r.api.wait(ctx, deleting, err)
}
