using Firecloud.Client;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;

namespace Firecloud.Extensions;

/// <summary>
/// The options with which an application connects to a Firecloud cluster. By default, the options are bound from the "Firecloud"
/// configuration section.
/// </summary>
public sealed class FirecloudOptions
{
    /// <summary>
    /// Gets the addresses of one or more nodes, as host:port. The client discovers the remaining nodes automatically.
    /// </summary>
    public IList<string> Nodes { get; } = [];

    /// <inheritdoc cref="FirecloudClientOptions.Secret"/>
    public string? Secret { get; set; }

    /// <inheritdoc cref="FirecloudClientOptions.AllowInsecure"/>
    public bool AllowInsecure { get; set; }

    /// <inheritdoc cref="FirecloudClientOptions.OperationTimeout"/>
    public TimeSpan OperationTimeout { get; set; } = TimeSpan.FromSeconds(5);

    internal FirecloudClient CreateClient(ILoggerFactory? loggerFactory) =>
        FirecloudClient.Create(
            [.. Nodes],
            new FirecloudClientOptions
            {
                Secret = Secret,
                AllowInsecure = AllowInsecure,
                OperationTimeout = OperationTimeout,
                LoggerFactory = loggerFactory,
            }
        );

    /// <summary>
    /// Rejects a single value where a list is expected, and a list where a single value is expected. The configuration binder may
    /// silently ignore such settings.
    /// </summary>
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

    /// <summary>
    /// Validates the options at application startup, so that invalid settings are reported before the first request.
    /// </summary>
    internal sealed class Validator : IValidateOptions<FirecloudOptions>
    {
        public ValidateOptionsResult Validate(string? name, FirecloudOptions options)
        {
            try
            {
                FirecloudClient.ValidateSettings([.. options.Nodes], options.OperationTimeout);
                return ValidateOptionsResult.Success;
            }
            catch (ArgumentException e)
            {
                return ValidateOptionsResult.Fail($"Firecloud: {e.Message}");
            }
        }
    }
}
