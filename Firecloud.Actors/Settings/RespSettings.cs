using Akka.Configuration;

namespace Firecloud.Actors.Settings;

/// <summary>Specifies which events are written to the audit log.</summary>
internal enum AuditKind
{
    /// <summary>No events are logged.</summary>
    Off,

    /// <summary>Logins and admin commands are logged.</summary>
    Admin,

    /// <summary>Logins, admin commands and all writes are logged.</summary>
    Writes,
}

/// <summary>Describes a user, whose rights apply to RESP, to HTTP and to the client secret with the same name.</summary>
/// <param name="Name">The user name for the AUTH command. A client that sends no name logs in as "default".</param>
/// <param name="Password">The hash of the user's password.</param>
/// <param name="CanWrite">True if the user may modify keys.</param>
/// <param name="IsAdmin">
/// True if the user may run admin commands, such as disconnecting other clients or deleting all keys.
/// </param>
/// <param name="Prefixes">The key prefixes that the user may access. An empty list allows all keys.</param>
internal sealed record RespUserSettings(
    string Name,
    PasswordHash Password,
    bool CanWrite,
    bool IsAdmin,
    IReadOnlyList<string> Prefixes
)
{
    /// <summary>Gets a value indicating whether the user may run Lua scripts.</summary>
    public bool MayRunScripts { get; init; } = true;
}

/// <summary>Contains the settings of a node's Redis protocol (RESP) listener, from the <c>firecloud.resp</c> section.</summary>
internal sealed class RespSettings
{
    private const int MiB = 1 << 20;

    internal RespSettings(ConfigReader reader)
    {
        Listen = reader.ReadListenAddress("listen");
        MaxClients = reader.ReadInt("max-clients", 1, 1_000_000);
        MaxUnauthenticatedConnections = reader.ReadInt("max-unauthenticated-connections", 1, 100_000);
        MaxPipeline = reader.ReadInt("max-pipeline", 1, 65_536);
        MaxQueryBytes = reader.ReadBytes("max-query-buffer", MiB, 1 << 30);
        MaxOutputBytes = reader.ReadBytes("max-output", MiB, 1 << 30);
        MemoryBytes = reader.ReadMemoryLimit("memory", 256 * MiB);
        OutputTimeoutMs = reader.ReadMilliseconds("output-timeout", 100, 600_000);
        LoginTimeoutMs = reader.ReadMilliseconds("login-timeout", 100, 600_000);
        KeepAliveMs = reader.ReadMilliseconds("keepalive", 0, 7_200_000);
        IdleTimeoutMs = reader.ReadMilliseconds("idle-timeout", 0, 86_400_000);
        IsProtected = reader.ReadBoolean("protected-mode");
        Users = [.. reader.ReadStrings("users").Select(text => ReadUser(reader, text))];
        if (Users.GroupBy(u => u.Name).FirstOrDefault(g => g.Count() > 1) is { } duplicate)
        {
            throw reader.InvalidSetting(
                "users",
                $"\"{duplicate.Key} …\"",
                "the user name appears twice. Each user must have a unique name."
            );
        }
        Scripts = new ScriptSettings(
            reader.ReadBoolean("scripts.enabled"),
            reader.ReadInt("scripts.max-instructions", 10_000, int.MaxValue),
            reader.ReadMilliseconds("scripts.max-time", 200, 60_000),
            reader.ReadBytes("scripts.max-memory", 4 * MiB, 1 << 30)
        );
        AllowsFlush = reader.ReadBoolean("allow-flushall");
        Audit = reader.ReadString("audit") switch
        {
            "off" => AuditKind.Off,
            "admin" => AuditKind.Admin,
            "writes" => AuditKind.Writes,
            var other => throw reader.InvalidSetting(
                "audit",
                other,
                "must be off, admin (logins and admin commands) or writes (all writes as well)."
            ),
        };
        Certificate = reader.ReadString("tls.certificate");
        CertificateKey = reader.ReadString("tls.key");
        ClientCa = reader.ReadString("tls.client-ca");
        ClientCrl = reader.ReadString("tls.client-crl");
        SubjectIsUser = reader.ReadBoolean("tls.subject-is-user");
        if (Certificate.Length > 0 != CertificateKey.Length > 0)
        {
            throw reader.InvalidSetting(
                "tls.certificate",
                $"\"{Certificate}\"",
                $"tls.key = \"{CertificateKey}\": set both the certificate and the key, or neither."
            );
        }
        if (ClientCa.Length > 0 && Certificate.Length == 0)
        {
            throw reader.InvalidSetting(
                "tls.client-ca",
                $"\"{ClientCa}\"",
                "client certificates require TLS. Set tls.certificate and tls.key as well."
            );
        }
        if ((ClientCrl.Length > 0 || SubjectIsUser) && ClientCa.Length == 0)
        {
            throw reader.InvalidSetting(
                ClientCrl.Length > 0 ? "tls.client-crl" : "tls.subject-is-user",
                ClientCrl.Length > 0 ? $"\"{ClientCrl}\"" : "on",
                "this setting requires client certificates. Set tls.client-ca as well."
            );
        }
    }

    /// <summary>Gets the address of the RESP listener, or null if the listener is disabled.</summary>
    public ListenAddress? Listen { get; }

    /// <summary>Gets the limits of Lua scripts.</summary>
    public ScriptSettings Scripts { get; }

    /// <summary>Gets the maximum number of concurrent client connections.</summary>
    public int MaxClients { get; }

    /// <summary>
    /// Gets the maximum number of connections that have not authenticated yet. These connections do not count toward
    /// <see cref="MaxClients"/>.
    /// </summary>
    public int MaxUnauthenticatedConnections { get; }

    /// <summary>Gets the maximum number of in-flight operations per client.</summary>
    public int MaxPipeline { get; }

    /// <summary>Gets the maximum size of a single command, in bytes.</summary>
    public int MaxQueryBytes { get; }

    /// <summary>Gets the maximum total size of the values buffered for one client's responses, in bytes.</summary>
    public int MaxOutputBytes { get; }

    /// <summary>Gets the memory limit for all client connections together, in bytes.</summary>
    public long MemoryBytes { get; }

    /// <summary>Gets the time, in milliseconds, after which a client that does not read its responses is disconnected.</summary>
    public int OutputTimeoutMs { get; }

    /// <summary>Gets the time allowed for a connection to complete the TLS handshake and log in, in milliseconds.</summary>
    public int LoginTimeoutMs { get; }

    /// <summary>
    /// Gets the idle time after which TCP keep-alive probes are sent, in milliseconds. The value 0 disables the probes.
    /// </summary>
    public int KeepAliveMs { get; }

    /// <summary>
    /// Gets the time after which an idle client is disconnected, in milliseconds. The value 0 disables the timeout.
    /// </summary>
    public int IdleTimeoutMs { get; }

    /// <summary>
    /// Gets a value indicating whether protected mode is enabled. In this mode, the node serves only local clients unless users
    /// or client certificates are configured.
    /// </summary>
    public bool IsProtected { get; }

    /// <summary>Gets the users of all listeners.</summary>
    public IReadOnlyList<RespUserSettings> Users { get; }

    /// <summary>Gets a value indicating whether the FLUSHALL command is allowed.</summary>
    public bool AllowsFlush { get; }

    /// <summary>Gets the kinds of events that are written to the audit log.</summary>
    public AuditKind Audit { get; }

    /// <summary>Gets the path of the PEM file with the server certificate. An empty string disables TLS.</summary>
    public string Certificate { get; }

    /// <summary>Gets the path of the PEM file with the private key of the server certificate.</summary>
    public string CertificateKey { get; }

    /// <summary>
    /// Gets the path of the PEM file with the certificate authorities for client certificates. An empty string means that clients
    /// need no certificate.
    /// </summary>
    public string ClientCa { get; }

    /// <summary>
    /// Gets the path of the file with the certificate revocation lists. An empty string disables revocation checks.
    /// </summary>
    public string ClientCrl { get; }

    /// <summary>
    /// Gets a value indicating whether a client certificate can replace a password. If true, a client is logged in as the user
    /// whose name matches the certificate subject.
    /// </summary>
    public bool SubjectIsUser { get; }

    // Parses an entry in the format "NAME HASH RIGHTS [PREFIX …]". Error messages omit the entry because it contains a password
    // hash.
    private static RespUserSettings ReadUser(ConfigReader reader, string text)
    {
        var parts = text.Split(' ', StringSplitOptions.RemoveEmptyEntries);
        var name = parts.Length > 0 ? parts[0] : "";
        if (parts.Length < 3)
            throw InvalidUser(
                "the entry must have the format \"NAME HASH RIGHTS [PREFIX …]\". Run 'firecloud hash-password' to create the HASH."
            );
        if (!PasswordHash.TryParse(parts[1], out var password) && parts[1] != "-")
            throw InvalidUser("the second field is not a password hash. Run 'firecloud hash-password' to create a hash.");
        var rights = parts[2].Split('/');
        if (rights is not (["read" or "write" or "admin"] or ["read" or "write" or "admin", "no-scripts"]))
            throw InvalidUser(
                $"'{parts[2]}' is not a valid access level. Use read, write or admin, optionally followed by /no-scripts."
            );
        if (parts[3..].Any(prefix => PasswordHash.TryParse(prefix, out _)))
            throw InvalidUser("the entry contains a second password hash. Separate users with commas.");
        password ??= PasswordHash.CreateUnmatchable();
        return new RespUserSettings(name, password, rights[0] != "read", rights[0] == "admin", parts[3..])
        {
            MayRunScripts = rights.Length == 1,
        };

        ConfigurationException InvalidUser(string remedy) => reader.InvalidSetting("users", $"\"{name} …\"", remedy);
    }
}
