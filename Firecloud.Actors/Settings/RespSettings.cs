using Akka.Configuration;

namespace Firecloud.Actors.Settings;

/// <summary>What the audit log holds.</summary>
public enum AuditKind
{
    /// <summary>Nothing.</summary>
    Off,

    /// <summary>Logins and administration.</summary>
    Admin,

    /// <summary>Those, and every write.</summary>
    Writes,
}

/// <summary>One user of the Redis protocol.</summary>
/// <param name="Name">As in AUTH; "default" is who gives no name.</param>
/// <param name="Password">Its hash.</param>
/// <param name="MayWrite">May change keys.</param>
/// <param name="IsAdmin">May end other clients and empty the store.</param>
/// <param name="Prefixes">Keys begin with one of these; none: all keys.</param>
public sealed record RespUserSettings(
    string Name,
    PasswordHash Password,
    bool MayWrite,
    bool IsAdmin,
    IReadOnlyList<string> Prefixes
);

/// <summary>The Redis protocol at one node: the section <c>firecloud.resp</c>.</summary>
public sealed class RespSettings
{
    private const int MiB = 1 << 20;

    internal RespSettings(ConfigReader reader)
    {
        Listen = reader.Listen("listen");
        MaxClients = reader.Int("max-clients", 1, 1_000_000);
        MaxStrangers = reader.Int("max-unauthenticated-connections", 1, 100_000);
        MaxPipeline = reader.Int("max-pipeline", 1, 65_536);
        MaxQueryBytes = reader.Bytes("max-query-buffer", MiB, 1 << 30);
        MaxOutputBytes = reader.Bytes("max-output", MiB, 1 << 30);
        MemoryBytes = reader.MemoryBytes("memory", 256 * MiB);
        OutputTimeoutMs = reader.Milliseconds("output-timeout", 100, 600_000);
        LoginTimeoutMs = reader.Milliseconds("login-timeout", 100, 600_000);
        KeepAliveMs = reader.Milliseconds("keepalive", 0, 7_200_000);
        IdleTimeoutMs = reader.Milliseconds("idle-timeout", 0, 86_400_000);
        IsProtected = reader.OnOff("protected-mode");
        Users = [.. reader.Texts("users").Select(text => ReadUser(reader, text))];
        if (Users.GroupBy(u => u.Name).FirstOrDefault(g => g.Count() > 1) is { } twice)
        {
            throw reader.Wrong("users", $"\"{twice.Key} …\"", "the name is there twice; every user needs its own.");
        }
        AllowsFlush = reader.OnOff("allow-flushall");
        Audit = reader.Text("audit") switch
        {
            "off" => AuditKind.Off,
            "admin" => AuditKind.Admin,
            "writes" => AuditKind.Writes,
            var other => throw reader.Wrong(
                "audit",
                other,
                "unknown; use off, admin (logins and administration) or writes (every write too)."
            ),
        };
        Certificate = reader.Text("tls.certificate");
        CertificateKey = reader.Text("tls.key");
        ClientCa = reader.Text("tls.client-ca");
        ClientCrl = reader.Text("tls.client-crl");
        SubjectIsUser = reader.OnOff("tls.subject-is-user");
        if (Certificate.Length > 0 != CertificateKey.Length > 0)
        {
            throw reader.Wrong(
                "tls.certificate",
                $"\"{Certificate}\"",
                $"tls.key = \"{CertificateKey}\": name both files, or none."
            );
        }
        if (ClientCa.Length > 0 && Certificate.Length == 0)
        {
            throw reader.Wrong(
                "tls.client-ca",
                $"\"{ClientCa}\"",
                "without a certificate of the server's own there is no TLS; name tls.certificate and tls.key too."
            );
        }
        if ((ClientCrl.Length > 0 || SubjectIsUser) && ClientCa.Length == 0)
        {
            throw reader.Wrong(
                ClientCrl.Length > 0 ? "tls.client-crl" : "tls.subject-is-user",
                ClientCrl.Length > 0 ? $"\"{ClientCrl}\"" : "on",
                "clients are asked for no certificate; name tls.client-ca too."
            );
        }
    }

    /// <summary>Null: nowhere.</summary>
    public ListenAddress? Listen { get; }

    /// <summary>Clients at a time.</summary>
    public int MaxClients { get; }

    /// <summary>Connections that have not logged in, beside the clients.</summary>
    public int MaxStrangers { get; }

    /// <summary>Operations of one client under way.</summary>
    public int MaxPipeline { get; }

    /// <summary>Bytes of one command.</summary>
    public int MaxQueryBytes { get; }

    /// <summary>Bytes of values kept for one client's answers.</summary>
    public int MaxOutputBytes { get; }

    /// <summary>Bytes that all clients together may hold.</summary>
    public long MemoryBytes { get; }

    /// <summary>How long a client may take no answers, milliseconds.</summary>
    public int OutputTimeoutMs { get; }

    /// <summary>How long a connection may take to log in, TLS included, milliseconds.</summary>
    public int LoginTimeoutMs { get; }

    /// <summary>Silence after which TCP asks whether a client's machine is still there, milliseconds; 0: never.</summary>
    public int KeepAliveMs { get; }

    /// <summary>How long a client may send nothing, milliseconds; 0: for ever.</summary>
    public int IdleTimeoutMs { get; }

    /// <summary>Without users and client certificates only this machine is served.</summary>
    public bool IsProtected { get; }

    /// <summary>The users who may log in over RESP and HTTP.</summary>
    public IReadOnlyList<RespUserSettings> Users { get; }

    /// <summary>FLUSHALL is allowed.</summary>
    public bool AllowsFlush { get; }

    /// <summary>What the audit log holds.</summary>
    public AuditKind Audit { get; }

    /// <summary>PEM file of the server's certificate; empty: no TLS.</summary>
    public string Certificate { get; }

    /// <summary>PEM file of its key.</summary>
    public string CertificateKey { get; }

    /// <summary>PEM file of those who sign clients' certificates; empty: clients need none.</summary>
    public string ClientCa { get; }

    /// <summary>File of the lists of revoked certificates; empty: none are looked up.</summary>
    public string ClientCrl { get; }

    /// <summary>A client whose certificate is for the name of a user is that user, without a password.</summary>
    public bool SubjectIsUser { get; }

    // NAME HASH RIGHTS [PREFIX …]; the text is not in the message: it holds a password's hash.
    private static RespUserSettings ReadUser(ConfigReader reader, string text)
    {
        var parts = text.Split(' ', StringSplitOptions.RemoveEmptyEntries);
        var name = parts.Length > 0 ? parts[0] : "";
        if (parts.Length < 3)
            throw Wrong("write \"NAME HASH RIGHTS [PREFIX …]\"; Firecloud.Host hash-password prints a HASH.");
        if (!PasswordHash.TryParse(parts[1], out var password))
            throw Wrong("the second word is not a password's hash; Firecloud.Host hash-password prints one.");
        if (parts[2] is not ("read" or "write" or "admin"))
            throw Wrong($"'{parts[2]}' is no right; use read, write or admin.");
        if (parts[3..].Any(prefix => PasswordHash.TryParse(prefix, out _)))
            throw Wrong("the entry contains a second password hash; separate users with commas.");
        return new RespUserSettings(name, password!, parts[2] != "read", parts[2] == "admin", parts[3..]);

        ConfigurationException Wrong(string whatToDo) => reader.Wrong("users", $"\"{name} …\"", whatToDo);
    }
}
