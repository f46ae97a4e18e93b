using Xunit;

namespace Firecloud.TestSupport.Processes;

/// <summary>Keeps a documentation page equal to the text that a test generates from the code.</summary>
internal static class GeneratedDocument
{
    /// <summary>Asserts that a page has the expected text. If <c>FIRECLOUD_REWRITE</c> is 1, rewrites the page first.</summary>
    /// <param name="page">The path of the page, relative to the repository.</param>
    /// <param name="expected">The generated text.</param>
    public static void AssertCurrent(string page, string expected)
    {
        var path = Path.Combine(Command.Root, page);
        if (Environment.GetEnvironmentVariable("FIRECLOUD_REWRITE") == "1")
            File.WriteAllText(path, expected);
        Assert.True(File.ReadAllText(path) == expected, $"{page} is out of date. Run this test with FIRECLOUD_REWRITE=1.");
    }
}
