using System.Text.Json;
using System.Text.Json.Serialization;
using Firecloud.Client;

namespace Firecloud.Hosting;

/// <summary>The stored registration of one incarnation of an application node.</summary>
/// <param name="Node">The node's Akka.Cluster address and UID.</param>
/// <param name="Host">The host of the node's Akka.Management endpoint.</param>
/// <param name="Port">The port of that endpoint.</param>
/// <param name="Lease">How long the registration must be seen without a renewal before it may be deleted.</param>
/// <param name="IsMember">Whether the node belongs to a cluster or is about to form one.</param>
internal sealed record Registration(string Node, string Host, int Port, TimeSpan Lease, bool IsMember = false)
{
    public static async Task<List<(Registration Value, EntryVersion Version)>> ReadAllAsync(
        IFirecloudClient client,
        string service
    )
    {
        var all = new List<(Registration, EntryVersion)>();
        await foreach (var (_, entry) in client.EntriesAsync(KeyRange.Prefix(Prefix(service))).ConfigureAwait(false))
            all.Add((JsonSerializer.Deserialize(entry.Value.Span, RegistrationJson.Default.Registration)!, entry.Version));
        // Detect missing permissions with a get, which throws. A range read silently omits the keys that the user may not read.
        if (all.Count == 0)
            await client.GetAsync(Prefix(service)).ConfigureAwait(false);
        return all;
    }

    public string Key(string service) => Prefix(service) + Node;

    public string ToJson() => JsonSerializer.Serialize(this, RegistrationJson.Default.Registration);

    // Escaping removes slashes, so that no service's prefix starts with that of another service.
    public static string Prefix(string service) => $"akka/discovery/{Uri.EscapeDataString(service)}/";
}

/// <summary>The source-generated JSON serializer context for registrations.</summary>
[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase)]
[JsonSerializable(typeof(Registration))]
internal sealed partial class RegistrationJson : JsonSerializerContext;
