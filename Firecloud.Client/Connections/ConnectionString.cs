using Firecloud.Common.Addresses;
using Firecloud.Common.Settings;

namespace Firecloud.Client.Connections;

/// <summary>Parses a connection string such as "db1:8808,db2:8808,operationTimeout=2s".</summary>
internal static class ConnectionString
{
    /// <summary>Returns the node addresses, and the given options with the string's settings applied.</summary>
    /// <exception cref="ArgumentException">The string is null or contains an invalid setting.</exception>
    public static (string[] Nodes, FirecloudClientOptions Options) Parse(string connectionString, FirecloudClientOptions? options)
    {
        ArgumentNullException.ThrowIfNull(connectionString);
        options ??= new FirecloudClientOptions();
        var items = connectionString.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries);
        string[] nodes = [.. items.TakeWhile(item => !MayContainSecret(item))];
        for (var i = nodes.Length; i < items.Length; i++)
        {
            var parts = items[i].Split('=', 2, StringSplitOptions.TrimEntries);
            options = (parts[0].ToUpperInvariant(), parts.ElementAtOrDefault(1)) switch
            {
                ("SECRET", { Length: > 0 } secret) => options with { Secret = secret },
                ("NODESYSTEMNAME", { Length: > 0 } name) => options with { NodeSystemName = name },
                ("ALLOWINSECURE", var text) when bool.TryParse(text, out var flag) => options with { AllowInsecure = flag },
                ("OPERATIONTIMEOUT", { } text) when Quantities.ParseDuration(text) is { } time => options with
                {
                    OperationTimeout = time,
                },
                ("CONNECTTIMEOUT", { } text) when Quantities.ParseDuration(text) is { } time => options with
                {
                    ConnectTimeout = time,
                },
                ("QUORUMGRACE", { } text) when Quantities.ParseDuration(text) is { } time => options with { QuorumGrace = time },
                // The message does not quote the item, because it may be a part of a secret.
                _ => throw new ArgumentException(
                    $"Item {i + 1} of the connection string is not a valid setting. List the node addresses first, followed by "
                        + "any of secret=TEXT, allowInsecure=true, operationTimeout=500ms, connectTimeout=5s, quorumGrace=1s and "
                        + "nodeSystemName=NAME, all separated by commas. A duration needs the unit ms, s or min.",
                    nameof(connectionString)
                ),
            };
        }
        return (nodes, options);
    }

    // Detects items such as "user:password@host:port" or a mistyped secret setting. They must not be parsed as node addresses,
    // because error messages quote addresses and would leak the secret.
    public static bool MayContainSecret(string item) =>
        item.AsSpan().ContainsAny('=', '@')
        || (
            item.StartsWith("secret", StringComparison.OrdinalIgnoreCase)
            && HostPort.ParseOrGetError(item, out _, out _) is not null
        );
}
