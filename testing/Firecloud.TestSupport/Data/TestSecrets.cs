// Fixed secrets for tests, each encoding 32 random bytes. No two of these secrets, or of the client secrets derived from them,
// share a key ID.
using System.Text.RegularExpressions;

namespace Firecloud.TestSupport.Data;

internal static class TestSecrets
{
    public const string Old = "58he7cBFDRiOa1Jb1N1EK-A0j6H6kAEkHJ5XzGnAIVo";
    public const string New = "kAF9aTvRq-_2TewLeu-kLwRtDmCPHZb7NqSk6mwHWEE";
    public const string Members = "LfApaKscc0n9yIMSlDl8xDeL8JWt34O0PQkgBThC2-s";
    public const string Clients = "0epx-dBg3PpL9pKMegWM__lLpmNoJUo4P1lIOjkdq88";
    public const string Other = "JU9aK1eEly2johqcvj8sGladucTNmRz28aAw4hYyhA0";

    /// <summary>Returns true if HOCON settings restrict clients, but lack the member secret that a node then requires.</summary>
    public static bool IsMissingFrom(string settings) =>
        Regex.IsMatch(settings, @"\busers = |client-ca = ""[^""]|anonymous-access = (none|status|read)")
        && !Regex.IsMatch(settings, @"(?<!-)\bsecrets = ");

    /// <summary>Adds <see cref="Members"/> to HOCON settings that require a member secret and have none.</summary>
    public static string AddIfMissing(string settings) =>
        IsMissingFrom(settings) ? $"{settings}\nfirecloud.security.secrets = [\"{Members}\"]\n" : settings;

    /// <summary>Writes a secret file with owner-only permissions, which Firecloud requires for such files.</summary>
    public static async Task WriteAsync(string file, string text)
    {
        await File.WriteAllTextAsync(file, text);
        if (!OperatingSystem.IsWindows())
            File.SetUnixFileMode(file, UnixFileMode.UserRead | UnixFileMode.UserWrite);
    }
}
