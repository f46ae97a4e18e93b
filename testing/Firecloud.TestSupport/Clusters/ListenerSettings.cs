using System.Text.RegularExpressions;

namespace Firecloud.TestSupport.Clusters;

/// <summary>Lets a test write the settings of a Redis listener and its security settings in one string.</summary>
internal static partial class ListenerSettings
{
    /// <summary>Places each setting in <c>security</c>, <c>advanced.resp</c> or <c>resp</c>, according to its name.</summary>
    public static string ToHocon(string settings) =>
        $"firecloud.resp {{\n{AdvancedSetting().Replace(SecuritySetting().Replace(settings, "\n"), "\n")}\n}}\n"
        + string.Concat(AdvancedSetting().Matches(settings).Select(match => $"firecloud.advanced.resp.{match.Groups[1]}\n"))
        + string.Concat(SecuritySetting().Matches(settings).Select(match => $"firecloud.security.{match.Groups[1]}\n"));

    [GeneratedRegex(@"((?:max-(?:unauthenticated|pipeline|query|output)\S*|(?:output|login)-timeout|keepalive) = [^\n,]+),?")]
    private static partial Regex AdvancedSetting();

    [GeneratedRegex(@"(users = \[[^\]]*\]|tls \{[^}]*\}|(?:audit|protected-mode|tls\.[\w-]+) = [^\s,]+),?")]
    private static partial Regex SecuritySetting();
}
