package main

import (
	"context"
	"maps"

	"github.com/hashicorp/terraform-plugin-framework/resource/schema"

	novacron "novacron/sdk"
)

// project is novacron_project. The API refuses to delete one that has VMs.
type project struct {
	Name           string   `tfsdk:"name"`
	MaxVMs         *int64   `tfsdk:"max_vms"`
	MaxVCPUs       *int64   `tfsdk:"max_vcpus"`
	MaxMemoryBytes *int64   `tfsdk:"max_memory_bytes"`
	MaxDiskBytes   *int64   `tfsdk:"max_disk_bytes"`
	Hosts          *string  `tfsdk:"hosts"`
	Segments       []string `tfsdk:"segments"`
	Templates      []string `tfsdk:"templates"`
	Encrypted      *bool    `tfsdk:"encrypted"`
	Isolation      *bool    `tfsdk:"isolation"`
	Ranges         []string `tfsdk:"ranges"`
	RuleSets       []string `tfsdk:"rule_sets"`
}

func (p project) String() string { return "the project " + p.Name }

func (project) attributes() map[string]schema.Attribute {
	quota := schema.Int64Attribute{Optional: true, Description: "For all its VMs. Default: no limit."}
	return map[string]schema.Attribute{
		"max_vms": quota, "max_vcpus": quota, "max_memory_bytes": quota, "max_disk_bytes": quota,
		"name":      replacing(requiredText("A new name replaces the project and revokes its tokens.")),
		"hosts":     optionalText("A host label with its values, such as pool=shop."),
		"segments":  optionalList("The segments that its VMs may use; the first is their default."),
		"templates": optionalList("The templates that its members may use."),
		"ranges":    optionalList("The addresses of its VMs, such as 192.0.2.64/26."),
		"rule_sets": optionalList("Firewall rule sets for each of its VMs."),
		"encrypted": schema.BoolAttribute{Optional: true, Description: "Its new VMs must be encrypted."},
		"isolation": schema.BoolAttribute{
			Optional: true, Description: "Its new VMs must have a firewall. Default: true.",
		},
	}
}

func (p project) find(ctx context.Context, a api) (*novacron.Project, error) {
	var query novacron.ListProjectsParams
	for {
		page, err := a.ListProjectsWithResponse(ctx, &query)
		if err != nil {
			return nil, err
		}
		for _, one := range page.JSON200.Items {
			if one.Name == p.Name {
				return &one, nil
			}
		}
		if query.Cursor = page.JSON200.NextCursor; query.Cursor == nil {
			return nil, nil
		}
	}
}

func (p project) read(ctx context.Context, a api) (*project, error) {
	// First, because it refuses a project's token, from which the list would hide other projects.
	firewall, err := a.GetFirewallWithResponse(ctx)
	if hasCode(err, "api/unknown") {
		return nil, errOldServer
	} else if err != nil {
		return nil, err
	}
	stored, err := p.find(ctx, a)
	if stored == nil {
		return nil, err
	}
	live := project{
		Name: p.Name, Hosts: stored.Hosts, Isolation: new(false),
		Encrypted: unless(or(stored.Encrypted, false), false),
		Segments:  unlessEmpty(or(stored.Segments, nil)),
		Templates: unlessEmpty(or(stored.Templates, nil)),
	}
	if quota := stored.Quota; quota != nil {
		live.MaxVMs, live.MaxVCPUs = quota.VmCount, quota.VcpuCount
		live.MaxMemoryBytes, live.MaxDiskBytes = quota.MemoryBytes, quota.DiskBytes
	}
	for _, network := range firewall.JSON200.Projects {
		if network.Name == p.Name {
			live.Isolation = unless(network.Isolation, true)
			live.Ranges, live.RuleSets = unlessEmpty(network.Ranges), unlessEmpty(network.RuleSets)
		}
	}
	return &live, nil
}

func (p project) request() object {
	quota := map[string]*int64{
		"vmCount": p.MaxVMs, "vcpuCount": p.MaxVCPUs, "memoryBytes": p.MaxMemoryBytes, "diskBytes": p.MaxDiskBytes,
	}
	maps.DeleteFunc(quota, func(_ string, limit *int64) bool { return limit == nil })
	request := object{"quota": quota, "segments": orEmpty(p.Segments), "templates": orEmpty(p.Templates)}
	if p.Hosts != nil {
		request["hosts"] = p.Hosts
	}
	request["encrypted"] = or(p.Encrypted, false)
	return request
}

func (p project) create(ctx context.Context, a api) ([]string, error) {
	request := p.request()
	request["isolation"] = or(p.Isolation, true)
	request["ranges"], request["ruleSets"] = orEmpty(p.Ranges), orEmpty(p.RuleSets)
	_, err := a.CreateProjectWithBodyWithResponse(ctx, p.Name, jsonType, body(request))
	return nil, err
}

func (p project) update(ctx context.Context, a api) ([]string, error) {
	isolation := novacron.SetProjectNetworkRequestIsolationOff
	if or(p.Isolation, true) {
		isolation = novacron.SetProjectNetworkRequestIsolationOn
	}
	network, err := a.SetProjectNetworkWithResponse(ctx, p.Name, novacron.SetProjectNetworkRequest{
		Isolation: &isolation, Ranges: new(orEmpty(p.Ranges)), RuleSets: new(orEmpty(p.RuleSets)),
	})
	if err != nil {
		return nil, err
	}
	_, err = a.SetProjectWithBodyWithResponse(ctx, p.Name, jsonType, body(p.request()))
	return network.JSON200.Warnings, err
}

func (p project) delete(ctx context.Context, a api) error {
	_, err := a.DeleteProjectWithResponse(ctx, p.Name)
	return except("project/unknown", err)
}
