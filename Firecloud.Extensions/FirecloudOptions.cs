using Firecloud.Client;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;

namespace Firecloud.Extensions;

/// <summary>How an application reaches its cluster. From the section "Firecloud" of the configuration, unless said otherwise.</summary>
public sealed partial class FirecloudOptions
{
    /// <summary>host:port of one node or more; the others are learnt from it.</summary>
    public IList<string> Nodes { get; } = [];

    /// <inheritdoc cref="FirecloudClientOptions.Secret"/>
    public string? Secret { get; set; }

    /// <inheritdoc cref="FirecloudClientOptions.AllowInsecure"/>
    public bool AllowInsecure { get; set; }

    /// <inheritdoc cref="FirecloudClientOptions.OperationTimeout"/>
    public TimeSpan OperationTimeout { get; set; } = TimeSpan.FromSeconds(5);

    internal FirecloudClient Connect(ILogger<FirecloudClient>? logger) =>
        FirecloudClient.Create(
            [.. Nodes],
            new FirecloudClientOptions
            {
                Secret = Secret,
                AllowInsecure = AllowInsecure,
                OperationTimeout = OperationTimeout,
                Log = logger is null ? null : (text, cause) => Failed(logger, cause, text),
            }
        );

    /// <summary>Rejects a single value in place of a list and vice versa, which the configuration binder may ignore.</summary>
    /// <exception cref="InvalidOperationException">A setting has the wrong type.</exception>
    internal static void CheckTypes(IConfigurationSection section)
    {
        var nodes = section.GetSection(nameof(Nodes));
        if (nodes.Value is { Length: > 0 } value)
            throw new InvalidOperationException($"{nodes.Path} = {value}: expected a list, for example [\"host:8808\"].");
        string[] scalars = [nameof(Secret), nameof(AllowInsecure), nameof(OperationTimeout)];
        foreach (var setting in scalars.Select(section.GetSection).Concat(nodes.GetChildren()))
        {
            if (setting.GetChildren().Any())
                throw new InvalidOperationException($"{setting.Path} is a list or a section: expected a single value.");
        }
    }

    [LoggerMessage(1, LogLevel.Error, "{Text}")]
    private static partial void Failed(ILogger logger, Exception? cause, string text);

    /// <summary>Says at the start what can't work, rather than at the first request.</summary>
    internal sealed class Validator : IValidateOptions<FirecloudOptions>
    {
        public ValidateOptionsResult Validate(string? name, FirecloudOptions options)
        {
            try
            {
                FirecloudClient.Check([.. options.Nodes], options.OperationTimeout);
                return ValidateOptionsResult.Success;
            }
            catch (ArgumentException e)
            {
                return ValidateOptionsResult.Fail($"Firecloud: {e.Message}");
            }
        }
    }
}
