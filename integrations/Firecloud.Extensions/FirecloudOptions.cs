using Firecloud.Client;
using Firecloud.Client.Connections;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;

namespace Firecloud.Extensions;

/// <summary>
/// The options with which an application connects to a Firecloud cluster. The options are bound from the "Firecloud"
/// configuration section and the "Firecloud" connection string. They are read once, when the client is created.
/// </summary>
public sealed class FirecloudOptions
{
    private static readonly FirecloudClientOptions Defaults = new();

    /// <summary>
    /// Gets the addresses of one or more nodes, as host:port. The client discovers the remaining nodes automatically.
    /// </summary>
    public IList<string> Nodes { get; } = [];

    /// <inheritdoc cref="FirecloudClientOptions.Secret"/>
    public string? Secret { get; set; }

    /// <inheritdoc cref="FirecloudClientOptions.AllowInsecure"/>
    public bool AllowInsecure { get; set; }

    /// <inheritdoc cref="FirecloudClientOptions.OperationTimeout"/>
    public TimeSpan OperationTimeout { get; set; } = Defaults.OperationTimeout;

    /// <inheritdoc cref="FirecloudClientOptions.ConnectTimeout"/>
    public TimeSpan ConnectTimeout { get; set; } = Defaults.ConnectTimeout;

    /// <inheritdoc cref="FirecloudClientOptions.QuorumGrace"/>
    public TimeSpan QuorumGrace { get; set; } = Defaults.QuorumGrace;

    /// <inheritdoc cref="FirecloudClientOptions.NodeSystemName"/>
    public string NodeSystemName { get; set; } = Defaults.NodeSystemName;

    /// <summary>
    /// Gets or sets the factory of the client's logger. By default, a client in a service collection uses the application's
    /// factory. A configuration source is created before that factory exists, so it writes errors to standard error by default.
    /// </summary>
    public ILoggerFactory? LoggerFactory { get; set; }

    internal FirecloudClient CreateClient(ILoggerFactory? applicationFactory) =>
        FirecloudClient.Create([.. Nodes], ToClientOptions() with { LoggerFactory = LoggerFactory ?? applicationFactory });

    internal bool IsSameAs(FirecloudOptions other) =>
        Nodes.SequenceEqual(other.Nodes) && LoggerFactory == other.LoggerFactory && ToClientOptions() == other.ToClientOptions();

    /// <summary>Applies the configuration section and then the connection string of a client.</summary>
    /// <param name="configuration">The application's configuration, or null if it has none.</param>
    /// <param name="name">The name of a keyed client, or null for the default client.</param>
    internal void Bind(IConfiguration? configuration, string? name)
    {
        if (configuration is null)
            return;
        var section = configuration.GetSection(name is null ? "Firecloud" : $"Firecloud:{name}");
        CheckTypes(section);
        section.Bind(this);
        if (configuration.GetConnectionString(name ?? "Firecloud") is { } connectionString)
            Apply(connectionString);
    }

    /// <summary>Applies the settings of a connection string. Its addresses, if any, replace the current addresses.</summary>
    internal void Apply(string connectionString)
    {
        var (nodes, parsed) = ConnectionString.Parse(connectionString, ToClientOptions());
        if (nodes.Length > 0)
            Nodes.Clear();
        foreach (var node in nodes)
            Nodes.Add(node);
        Secret = parsed.Secret;
        AllowInsecure = parsed.AllowInsecure;
        NodeSystemName = parsed.NodeSystemName;
        OperationTimeout = parsed.OperationTimeout;
        ConnectTimeout = parsed.ConnectTimeout;
        QuorumGrace = parsed.QuorumGrace;
    }

    private FirecloudClientOptions ToClientOptions() =>
        new()
        {
            Secret = Secret,
            AllowInsecure = AllowInsecure,
            NodeSystemName = NodeSystemName,
            OperationTimeout = OperationTimeout,
            ConnectTimeout = ConnectTimeout,
            QuorumGrace = QuorumGrace,
        };

    /// <summary>
    /// Rejects a single value where a list is expected, and a list where a single value is expected. The configuration binder may
    /// silently ignore such settings.
    /// </summary>
    /// <exception cref="InvalidOperationException">A setting has the wrong type.</exception>
    private static void CheckTypes(IConfigurationSection section)
    {
        var nodes = section.GetSection(nameof(Nodes));
        if (nodes.Value is { Length: > 0 } value)
            throw new InvalidOperationException($"{nodes.Path} = {value}: expected a list, for example [\"host:8808\"].");
        var scalars = typeof(FirecloudOptions).GetProperties().Where(p => p.CanWrite).Select(p => p.Name);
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
                _ = options.ToClientOptions(); // The properties of the client options validate their values.
                ClientSystem.ValidateAddresses([.. options.Nodes]);
                return ValidateOptionsResult.Success;
            }
            catch (ArgumentException e)
            {
                return ValidateOptionsResult.Fail(
                    string.IsNullOrEmpty(name)
                        ? $"Firecloud: {e.Message} Check the Firecloud section and ConnectionStrings:Firecloud."
                        : $"Firecloud: {e.Message} Check the Firecloud:{name} section and ConnectionStrings:{name}."
                );
            }
        }
    }
}
