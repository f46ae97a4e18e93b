using Akka.Configuration.Hocon;
using Firecloud.Common.Settings;
using Firecloud.Transport.Settings;

namespace Firecloud.Host.Settings;

/// <summary>
/// Closes the UDP port of a single node that has users or client certificates, but no member secret. Such a node has no peers, so
/// it can use a secret that only its own process knows.
/// </summary>
internal static class PrivateSecret
{
    public const string Notice =
        "The UDP port admits no client, because this node has users or client certificates but no member secret. "
        + $"To use the .NET client or the firecloud commands, set {Secrets.Section}.secrets.";

    /// <summary>Gets the layer with the secret, which stays the same when the settings are reloaded.</summary>
    public static SettingsLayer Layer { get; } =
        SettingsLayer.Parse("the private secret", $"security.secrets = [\"{Secrets.Generate()}\"]");

    /// <summary>Returns the layers, preceded by <see cref="Layer"/> if the node needs it.</summary>
    public static IReadOnlyList<SettingsLayer> AddIfNeeded(IReadOnlyList<SettingsLayer> layers)
    {
        var config = SettingsLayer.Merge(layers);
        var isAlone = Find("firecloud.join.address") is null && SettingTypes.GetItems(Find("firecloud.members")).Count == 1;
        var hasClientCa = Find($"{Secrets.Section}.tls.client-ca")?.GetString() is { Length: > 0 };
        var requiresCredentials = hasClientCa || Find($"{Secrets.Section}.users") is not null;
        // A value of the wrong type must still cause its error.
        var secrets = Find($"{Secrets.Section}.secrets");
        var hasSecret = secrets is not null && (!SettingTypes.IsList(secrets) || SettingTypes.GetItems(secrets).Count > 0);
        return isAlone && requiresCredentials && !hasSecret ? [Layer, .. layers] : layers;

        HoconValue? Find(string path) => SettingTypes.Find(config, path);
    }
}
