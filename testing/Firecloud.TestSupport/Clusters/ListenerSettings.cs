using System.Text.RegularExpressions;

namespace Firecloud.TestSupport.Clusters;

/// <summary>Lets a test write the settings of a Redis listener and its security settings in one string.</summary>
internal static partial class ListenerSettings
{
    /// <summary>Places each setting in <c>firecloud.security</c> or <c>firecloud.resp</c>, according to its name.</summary>
    public static string ToHocon(string settings) =>
        $"firecloud.resp {{\n{SecuritySetting().Replace(settings, "\n")}\n}}\n"
        + string.Concat(SecuritySetting().Matches(settings).Select(match => $"firecloud.security.{match.Groups[1]}\n"));

    [GeneratedRegex(@"(users = \[[^\]]*\]|tls \{[^}]*\}|(?:audit|protected-mode|tls\.[\w-]+) = [^\s,]+),?")]
    private static partial Regex SecuritySetting();
}
