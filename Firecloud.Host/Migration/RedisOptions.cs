using System.CommandLine;
using System.Globalization;
using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Firecloud.Host.Backup;
using Firecloud.Host.Options;
using Firecloud.Protocol.Model;
using StackExchange.Redis;

namespace Firecloud.Host.Migration;

/// <summary>A database of a Redis server, and the prefix that its keys have in Firecloud.</summary>
internal sealed record RedisDatabase(int Number, byte[] Prefix)
{
    /// <summary>Maps a Redis database to the Firecloud database with the same number.</summary>
    public static RedisDatabase WithSameNumber(int number) =>
        DatabaseKeys.Exists(number)
            ? new(number, DatabaseKeys.ToKey(number, []))
            : throw new BadInputException(
                $"Firecloud has databases 0 to {DatabaseKeys.Count - 1}, so database {number} needs a prefix. "
                    + $"Select each database to copy, as in --database 0 --database {number}=db{number}:."
            );

    /// <summary>Returns the key in Firecloud for a name in this database.</summary>
    public Key ToKey(byte[] name) => KeyState.ToKey([.. Prefix, .. name]);
}

/// <summary>
/// Defines the command-line options for connecting to a Redis server. Error messages never quote the URL, because it may contain
/// a password.
/// </summary>
internal static class RedisOptions
{
    private const int DefaultPort = 6379;

    private static readonly Option<string[]> Databases = new("--database")
    {
        Description = "A Redis database. With a prefix, it maps to that prefix in database 0. Can be repeated. Defaults to all.",
        HelpName = "N[=PREFIX]",
    };

    private static readonly Option<string?> PasswordFile = CreateFileOption(
        "--redis-password-file",
        "A file with the Redis password. Defaults to the password in the URL, or to REDISCLI_AUTH."
    );
    private static readonly Option<string?> Authority = CreateFileOption(
        "--redis-ca",
        "A PEM file with the certificate authorities for rediss://. Defaults to those of the system."
    );
    private static readonly Option<string?> Certificate = CreateFileOption(
        "--redis-cert",
        "A PEM client certificate for rediss://."
    );
    private static readonly Option<string?> PrivateKey = CreateFileOption("--redis-key", "The PEM private key of --redis-cert.");

    public static Option[] All => [Databases, PasswordFile, Authority, Certificate, PrivateKey];

    public static bool IsUrl(string name) => name.Contains("://", StringComparison.Ordinal);

    /// <summary>Returns the connection settings, and the databases that were selected explicitly.</summary>
    /// <exception cref="BadInputException">An option is invalid.</exception>
    public static (ConfigurationOptions Connection, RedisDatabase[] Databases) Parse(ParseResult parsed, string text)
    {
        if (
            !Uri.TryCreate(text, UriKind.Absolute, out var url)
            || url is not { Scheme: "redis" or "rediss", Host: not "", Query: "", Fragment: "" }
            || !url.AbsolutePath.TrimStart('/').All(char.IsAsciiDigit)
        )
            throw new BadInputException(
                "The URL is invalid. Specify redis://[USER@]HOST[:PORT][/DATABASE], or rediss:// for TLS."
            );
        var credentials = Array.ConvertAll(url.UserInfo.Split(':', 2), Uri.UnescapeDataString);
        var options = new ConfigurationOptions
        {
            EndPoints = { { url.IdnHost, url.Port < 0 ? DefaultPort : url.Port } },
            User = credentials[0] is "" ? null : credentials[0],
            Password = credentials.ElementAtOrDefault(1) ?? Environment.GetEnvironmentVariable("REDISCLI_AUTH"),
            Ssl = url.Scheme == "rediss",
        };
        if (
            !options.Ssl
            && (parsed.GetValue(Authority) ?? parsed.GetValue(Certificate) ?? parsed.GetValue(PrivateKey)) is not null
        )
            throw new BadInputException("A certificate requires TLS. Start the URL with rediss://.");
        try
        {
            if (parsed.GetValue(PasswordFile) is { } file)
                options.Password = File.ReadAllText(file).TrimEnd('\r', '\n');
            var tls = CreateTlsOptions(parsed, url.IdnHost);
            options.SslClientAuthenticationOptions = _ => tls;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or CryptographicException or ArgumentException)
        {
            throw new BadInputException($"The credentials for Redis cannot be read: {e.Message}");
        }
        var mappings = parsed.GetValue(Databases) ?? [];
        if (url.AbsolutePath.TrimStart('/') is not "" and var number)
            mappings = mappings is []
                ? [number]
                : throw new BadInputException("With --database, omit the database from the URL.");
        var databases = Array.ConvertAll(mappings, ParseDatabase);
        return
            databases.DistinctBy(each => each.Number).DistinctBy(each => Convert.ToHexString(each.Prefix)).Count()
            == mappings.Length
            ? (options, databases)
            : throw new BadInputException("--database repeats a number or a prefix. Give each database its own prefix.");
    }

    private static Option<string?> CreateFileOption(string name, string description) =>
        new(name) { Description = description, HelpName = "FILE" };

    private static RedisDatabase ParseDatabase(string text)
    {
        var parts = text.Split('=', 2);
        if (!int.TryParse(parts[0], NumberStyles.None, CultureInfo.InvariantCulture, out var number))
            throw new BadInputException($"'{text}' is not a database. Specify a number and an optional prefix, as in 1=cache:.");
        return parts is [_, var prefix] ? new(number, Encoding.UTF8.GetBytes(prefix)) : RedisDatabase.WithSameNumber(number);
    }

    private static SslClientAuthenticationOptions CreateTlsOptions(ParseResult parsed, string host)
    {
        var tls = new SslClientAuthenticationOptions { TargetHost = host };
        if (parsed.GetValue(Authority) is { } authority)
        {
            tls.CertificateChainPolicy = new()
            {
                TrustMode = X509ChainTrustMode.CustomRootTrust,
                RevocationMode = X509RevocationMode.NoCheck,
            };
            tls.CertificateChainPolicy.CustomTrustStore.ImportFromPemFile(authority);
        }
        if (parsed.GetValue(Certificate) is { } file)
        {
            X509Certificate2Collection chain = [];
            chain.ImportFromPemFile(file);
            using var pem = X509Certificate2.CreateFromPemFile(file, parsed.GetValue(PrivateKey));
            // Reload the certificate as PKCS #12, because TLS on Windows cannot use the ephemeral key of a PEM file.
            var certificate = X509CertificateLoader.LoadPkcs12(pem.Export(X509ContentType.Pkcs12), null);
            tls.ClientCertificateContext = SslStreamCertificateContext.Create(certificate, chain, offline: true);
        }
        return tls;
    }
}
