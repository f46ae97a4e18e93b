using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace Firecloud.Server.Access;

/// <summary>The blocks of a PEM file. Each method throws a <see cref="CryptographicException"/> that names the mistake.</summary>
internal sealed class PemFile
{
    public const string CertificateLabel = "CERTIFICATE";
    public const string RevocationListLabel = "X509 CRL";

    private const string Begin = "-----BEGIN";
    private const byte DerSequence = 0x30;

    private readonly List<(string Label, byte[] Data)> _blocks = [];

    public PemFile(byte[] content)
    {
        if (IsDer(content))
        {
            throw new CryptographicException(
                "The file is binary, such as DER or PKCS #12. Convert it to PEM, for example with openssl x509, pkey or pkcs12."
            );
        }
        using var reader = new StreamReader(new MemoryStream(content));
        var text = reader.ReadToEnd();
        // The traditional format of OpenSSL marks an encrypted key with a header inside the block.
        IsEncrypted =
            text.Contains("Proc-Type: 4,ENCRYPTED", StringComparison.Ordinal)
            || text.Contains($"{Begin} ENCRYPTED", StringComparison.Ordinal);
        // Split the text first, because the parser silently skips a block that is malformed or does not start a line.
        foreach (var part in text.Split(Begin).Skip(1))
        {
            var block = Begin + part.TrimEnd('\uFEFF');
            if (PemEncoding.TryFind(block, out var fields))
                _blocks.Add((block[fields.Label], Convert.FromBase64String(block[fields.Base64Data])));
            else if (!block.Contains("-----END", StringComparison.Ordinal))
                throw new CryptographicException("The file is truncated. Copy it again, up to the last -----END line.");
            else if (!block.Contains("Proc-Type", StringComparison.Ordinal))
                throw new CryptographicException($"Block {_blocks.Count + 1} of the file is malformed. Copy the file again.");
        }
    }

    private bool IsEncrypted { get; }

    /// <summary>Returns true if the content starts like a certificate, a key or a revocation list in binary form.</summary>
    public static bool IsDer(byte[] content) => content is [DerSequence, >= 0x80, ..];

    /// <summary>Returns true if the file has a block with the given label.</summary>
    public bool Contains(string label) => _blocks.Exists(block => block.Label == label);

    /// <summary>Returns the data of all blocks with a label. There is at least one.</summary>
    /// <param name="label">The label of the blocks.</param>
    /// <param name="description">The name of such a block in an error message.</param>
    public List<byte[]> GetAll(string label, string description) =>
        Contains(label)
            ? [.. _blocks.Where(block => block.Label == label).Select(block => block.Data)]
            : throw Missing(description);

    /// <summary>Returns the certificates in the order of the file. There is at least one.</summary>
    public X509Certificate2Collection GetCertificates() =>
        [.. GetAll(CertificateLabel, "certificate").Select(data => X509CertificateLoader.LoadCertificate(data))];

    /// <summary>Returns the only private key, in PEM format.</summary>
    public string GetPrivateKey()
    {
        if (IsEncrypted)
        {
            throw new CryptographicException(
                "The private key is encrypted, and a node has no passphrase. Decrypt it with: openssl pkey -in FILE -out NEW_FILE"
            );
        }
        return _blocks.FindAll(block => block.Label is "PRIVATE KEY" or "RSA PRIVATE KEY" or "EC PRIVATE KEY") switch
        {
            [] => throw Missing("private key for TLS"),
            [var key] => PemEncoding.WriteString(key.Label, key.Data),
            _ => throw new CryptographicException("The file contains several private keys. Keep only that of the certificate."),
        };
    }

    private CryptographicException Missing(string description) =>
        new(
            _blocks.Count == 0
                ? $"The file contains no {description}. Specify a PEM file, in UTF-8 and with a {Begin} line."
                : $"The file contains no {description}, but only: {string.Join(", ", _blocks.Select(block => block.Label).Distinct())}. Check whether two paths are swapped."
        );
}
