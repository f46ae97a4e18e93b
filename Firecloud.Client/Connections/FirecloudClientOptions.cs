using System.Diagnostics.CodeAnalysis;
using Firecloud.Common.Runtime;
using Firecloud.Protocol.Gateways;
using Microsoft.Extensions.Logging;

namespace Firecloud.Client;

/// <summary>The immutable options of a <see cref="FirecloudClient"/>.</summary>
public sealed record FirecloudClientOptions
{
    /// <summary>
    /// Gets the limits of the client's built-in gateway. The values match the defaults of a node's gateway.
    /// </summary>
    internal static GatewayLimits GatewayLimits { get; } =
        new(MaxPending: 16384, AttemptTimeoutMs: 1500, BackoffMs: 20, QuorumGraceMs: 300)
        {
            MaxBatches = 1,
            WindowBytes = GatewayLimits.DefaultWindowBytes,
            MaxPendingBytes = Math.Min(128 << 20, MemoryPlan.AvailableBytes / 8),
        };

    /// <summary>Gets the timeout of each operation, including its retries. The default is 5 seconds.</summary>
    /// <exception cref="ArgumentOutOfRangeException">The value is less than 10 ms or greater than 10 minutes.</exception>
    public TimeSpan OperationTimeout
    {
        get;
        init => field = ValidateTimeout(value, nameof(OperationTimeout));
    } = TimeSpan.FromSeconds(5);

    /// <summary>
    /// Gets the maximum time to wait for the first node to respond when connecting. The default is 5 seconds. If this time has
    /// passed and an operation has timed out, further operations are refused immediately until a node responds.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">The value is less than 10 ms or greater than 10 minutes.</exception>
    public TimeSpan ConnectTimeout
    {
        get;
        init => field = ValidateTimeout(value, nameof(ConnectTimeout));
    } = TimeSpan.FromSeconds(5);

    /// <summary>
    /// Gets how long operations wait for a quorum when none is available. The period starts at the last successful operation.
    /// When it ends, operations are refused immediately until a quorum is available again. The default is 1 second, and zero
    /// disables waiting. A client that has lost all its connections also refuses operations after this period, once an operation
    /// has timed out.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">The value is neither zero nor between 10 ms and 10 minutes.</exception>
    public TimeSpan QuorumGrace
    {
        get;
        init => field = value == TimeSpan.Zero ? value : ValidateTimeout(value, nameof(QuorumGrace));
    } = TimeSpan.FromSeconds(1);

    /// <summary>Gets the name of the actor system that the nodes use. The default is "firecloud".</summary>
    /// <exception cref="ArgumentException">The value is null or empty.</exception>
    public string NodeSystemName
    {
        get;
        init
        {
            ArgumentException.ThrowIfNullOrWhiteSpace(value, nameof(NodeSystemName));
            field = value;
        }
    } = "firecloud";

    /// <summary>
    /// Gets the shared secret with which the client authenticates, either as literal text or as "file:PATH". Use the client
    /// secret for data operations and the members' secret for admin commands. The default is null, which works only if the nodes
    /// have no secret. This option applies to a client that creates its own actor system. An application's actor system uses
    /// the setting firecloud.security.secrets instead.
    /// </summary>
    public string? Secret { get; init; }

    /// <summary>
    /// Gets a value indicating whether the client may connect to nodes on other machines without a secret. The default is false.
    /// </summary>
    public bool AllowInsecure { get; init; }

    /// <summary>
    /// Gets a value indicating whether messages bypass Akka.Remote's mailboxes. The default is true. This option applies to a
    /// client that creates its own actor system. An application's actor system uses the setting
    /// akka.remote.firecloud-udp.advanced.fast-path instead.
    /// </summary>
    [Experimental("FIRECLOUD001")]
    public bool FastPath { get; init; } = true;

    /// <summary>
    /// Gets the factory of the client's logger, whose category is "Firecloud.Client". The client logs lost and restored
    /// connections to nodes, the loss and return of the quorum, stalled watches and internal errors. If the factory is null, only
    /// stalled watches and internal errors are reported, on standard error.
    /// </summary>
    public ILoggerFactory? LoggerFactory { get; init; }

    /// <summary>Returns a description of the main options. The secret is never included.</summary>
    public override string ToString() =>
        $"OperationTimeout = {OperationTimeout}, ConnectTimeout = {ConnectTimeout}, NodeSystemName = {NodeSystemName}, "
        + $"Secret = {(Secret is null ? "none" : "set")}, AllowInsecure = {AllowInsecure}";

    /// <summary>
    /// Gets the additional secrets that a node's configuration lists after <see cref="Secret"/> during a secret rotation.
    /// </summary>
    internal string[] OlderSecrets { get; init; } = [];

    /// <summary>Gets the minimum allowed timeout.</summary>
    internal static TimeSpan MinTimeout { get; } = TimeSpan.FromMilliseconds(10);

    internal static TimeSpan ValidateTimeout(TimeSpan value, string name) =>
        value >= MinTimeout && value <= TimeSpan.FromMinutes(10)
            ? value
            : throw new ArgumentOutOfRangeException(
                name,
                value,
                "The value must be between 10 ms and 10 minutes, for example 5 s."
            );
}
